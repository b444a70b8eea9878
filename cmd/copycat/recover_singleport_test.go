package main

import (
	"context"
	"net"
	"testing"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/internal/testing/long"
	"github.com/copycat-replication/copycat/internal/testing/nodetest"
)

func newSinglePortOutage(t *testing.T, change func(*copycat.Config)) *outage {
	o := &outage{t: t, cfgs: []*copycat.Config{config(t, "berlin"), config(t, "lisbon"), config(t, "paris")}}
	for _, c := range o.cfgs {
		change(c)
	}
	o.nodes, o.id = three(t, o.cfgs)
	settled(t, o.nodes)
	o.stop(0)
	return o
}

func TestRecoverCannotSeeThroughTheProgramsDialer(t *testing.T) {
	long.Medium(t)
	t.Parallel()
	o := newSinglePortOutage(t, func(c *copycat.Config) {
		c.Hostname, c.BindAddress = nodetest.OwnHost(), "127.0.0.1" // nothing listens at the former
		c.Dial = func(ctx context.Context, network, address string) (net.Conn, error) {
			_, port, _ := net.SplitHostPort(address)
			return new(net.Dialer).DialContext(ctx, network, "127.0.0.1:"+port)
		}
	})
	o.recoverAll([]string{o.dir(0)}, 1, errQuorumMayLive.Error(), "own Dial", "Add -ask")
	o.recoverAll([]string{"-ask", o.dir(1), o.dir(0)}, 0, "nothing to recover")
	o.stop(1, 2)
	o.recoverAll([]string{"-ask", "none", o.dir(0)}, 0, "recovered catalog")
}

func TestRecoverBesideNamedNodes(t *testing.T) {
	long.Medium(t)
	t.Parallel()
	o := newSinglePortOutage(t, func(c *copycat.Config) { c.Hostname, c.SinglePort = "localhost", true })
	o.recoverAll([]string{o.dir(0)}, 1, errQuorumMayLive.Error(), "at localhost:", "runs and has replicas", "runs and has replicas")

	port := o.nodes[1].Status().CopyCatAddress[len("localhost"):]
	o.stop(1, 2)
	proxy, err := net.Listen("tcp", "127.0.0.1"+port)
	if err != nil {
		t.Fatal(err)
	}
	done := make(chan struct{})
	go func() {
		defer close(done)
		for c, err := proxy.Accept(); err == nil; c, err = proxy.Accept() {
			_ = c.Close()
		}
	}()
	o.recoverAll([]string{o.dir(0)}, 1, "no node answers behind it", "-ask none")
	_ = proxy.Close()
	<-done
	o.recoverAll([]string{o.dir(0)}, 0, "recovered catalog")
}
