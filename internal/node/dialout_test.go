package node

import (
	"bytes"
	"context"
	"errors"
	"net"
	"testing"

	"github.com/copycat-replication/copycat/internal/control"
	"github.com/copycat-replication/copycat/internal/node/config/nodeconfig"
	"github.com/copycat-replication/copycat/raftgroup/api"
)

// Such a pod works beside release 0.15 only if it listens, so it must also listen before a rollback to that release.
func TestPodOnTheMachineOfItsVotersListens(t *testing.T) {
	t.Parallel()
	lookUp := func(_ context.Context, host string) ([]string, error) {
		if net.ParseIP(host) == nil {
			return nil, errors.New("no such host")
		}
		return []string{host}, nil
	}
	start := func(config nodeconfig.Config) Description {
		config.CopyCatDataDir, config.ClusterKey = t.TempDir(), bytes.Repeat([]byte("0123456789abcdef"), 2)
		n, err := Start(WithEnvironment(t.Context(), Environment{Lookup: lookUp}), &config, Owner{
			Event: func(api.Event, string) {}, EndEvents: func() {}, Attach: func(*Node) control.PublicAPI { return control.PublicAPI{} },
		})
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(n.Shutdown)
		return n.Self()
	}
	storage := start(nodeconfig.Config{})
	if pod := start(nodeconfig.Config{NonVoting: true, PeersToContact: []string{storage.GossipAddress, "stopped.test:1"}}); pod.DialsOut {
		t.Error("the pod dials out, because the name of one peer does not resolve")
	}
}

func TestPodWithADialerListensIfItsPeersHaveAddressesOfItsMachine(t *testing.T) {
	t.Parallel()
	want := map[string]portMode{"localhost": withPorts, "storage.test": portsUndecided, "198.51.100.2": portsUndecided}
	own, err := net.InterfaceAddrs()
	if err != nil {
		t.Fatal(err)
	}
	for _, address := range own {
		if network, isIP := address.(*net.IPNet); isIP {
			want[network.IP.String()] = withPorts
		}
	}
	for host, want := range want {
		config := &nodeconfig.Config{NonVoting: true, Dial: new(net.Dialer).DialContext, PeersToContact: []string{net.JoinHostPort(host, "1")}}
		n := &Node{config: config.WithDefaults(), ctx: t.Context()}
		if _, err := n.choosePorts(); err != nil || n.ports != want {
			t.Errorf("with a peer at %s, the mode is %d, want %d: %v", host, n.ports, want, err)
		}
	}
}
