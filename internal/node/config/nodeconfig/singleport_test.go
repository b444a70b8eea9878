package nodeconfig

import (
	"context"
	"crypto/tls"
	"errors"
	"net"
	"strings"
	"testing"

	"github.com/copycat-replication/copycat/internal/fault"
	"github.com/copycat-replication/copycat/security"
)

type listenerAt struct {
	net.Listener
	address net.Addr
}

func (l listenerAt) Addr() net.Addr { return l.address }

// streamAddress is an address of the program's own type, which can hold a name.
type streamAddress string

func (streamAddress) Network() string  { return "tcp" }
func (a streamAddress) String() string { return string(a) }

func TestSinglePortChoosesThePeersPort(t *testing.T) {
	dial := func(context.Context, string, string) (net.Conn, error) { return nil, errors.ErrUnsupported }
	for want, c := range map[string]Config{
		"a:7":     {SinglePort: true, CopyCatPort: 7, GossipPort: 7, AdvertiseGossipPort: 9},
		"a:443":   {Dial: dial, CopyCatPort: 7, AdvertiseCopyCatPort: 443},
		"a:8":     {Listener: listenerAt{address: &net.TCPAddr{Port: 8}}, CopyCatPort: 7},
		"a:9":     {Listener: listenerAt{address: streamAddress("db1.example:9")}},
		"a:10":    {Listener: listenerAt{address: streamAddress("[::1]:10")}, CopyCatPort: 7},
		"a:11":    {Listener: listenerAt{address: &net.UnixAddr{Name: "/run/app.sock"}}, CopyCatPort: 11},
		"a:12":    {Listener: listenerAt{address: (*net.TCPAddr)(nil)}, CopyCatPort: 12},
		"a:11983": {Listener: listenerAt{}},
	} {
		c.PeersToContact = []string{"a"}
		d := c.WithDefaults()
		if err := d.Validate(); err != nil || !d.SinglePort || d.PeersToContact[0] != want {
			t.Errorf("%s: single port %v, peers %v, %v", want, d.SinglePort, d.PeersToContact, err)
		}
	}
}

func TestSinglePortWithTLSNeedsAKey(t *testing.T) {
	c := Config{SinglePort: true, TLS: &tls.Config{}}
	for _, key := range [][]byte{nil, make([]byte, 16)} {
		c.ClusterKey = key
		err := c.WithDefaults().Validate()
		if refused := errors.Is(err, fault.ErrConfig) && strings.Contains(err.Error(), "needs a ClusterKey"); refused != (key == nil) {
			t.Errorf("key of %d bytes: %v", len(key), err)
		}
	}
}

func TestSinglePortWithStrictTLSNeedsAStrictKey(t *testing.T) {
	for mode, want := range map[security.Mode]bool{
		security.AcceptKey: true, security.PreferKey: true,
		security.Strict: false, security.Accept: false, security.Prefer: false, security.AcceptTLS: false, security.PreferTLS: false,
	} {
		for _, single := range []bool{false, true} {
			c := Config{SinglePort: single, TLS: &tls.Config{Certificates: make([]tls.Certificate, 1)}, ClusterKey: make([]byte, 16), SecurityMode: mode}
			if err := c.WithDefaults().Validate(); errors.Is(err, fault.ErrConfig) != (want && single) {
				t.Errorf("mode %s, single port %v: %v", mode, single, err)
			}
		}
	}
}
