package nodeconfig

import (
	"crypto/tls"
	"errors"
	"net"
	"strings"
	"testing"

	"github.com/copycat-replication/copycat/internal/fault"
	"github.com/copycat-replication/copycat/security"
)

func TestOnlyLoopbackNeedsNoKey(t *testing.T) {
	const local, public = "127.0.0.1", "192.0.2.1"
	at := func(ip string) net.Listener { return listenerAt{address: &net.TCPAddr{IP: net.ParseIP(ip)}} }
	for name, c := range map[string]struct {
		config    Config
		own, want string // want is a part of the error, or empty
	}{
		"default":                  {Config{}, local, ""},
		"IPv6 loopback":            {Config{Hostname: "::1", BindAddress: "::1"}, "::1", ""},
		"name of loopback":         {Config{Hostname: "laptop"}, "127.0.1.1", ""},
		"localhost, not looked up": {Config{Hostname: "localhost", BindAddress: local}, "", ""},
		"listener on loopback":     {Config{Listener: at(local)}, local, ""},
		"address":                  {Config{Hostname: public}, public, `Hostname "192.0.2.1"`},
		"name":                     {Config{Hostname: "a.test"}, public, `Hostname "a.test"`},
		"name, not looked up":      {Config{Hostname: "a.test", BindAddress: local}, "", `Hostname "a.test"`},
		"behind a proxy":           {Config{Hostname: public, BindAddress: local}, public, "Hostname"},
		"all addresses":            {Config{BindAddress: "0.0.0.0"}, local, "BindAddress 0.0.0.0"},
		"all addresses of IPv6":    {Config{Hostname: "::1", BindAddress: "::"}, "::1", "BindAddress ::"},
		"listener on all":          {Config{Listener: at("::")}, local, "Listener"},
		"listener of another kind": {Config{Listener: listenerAt{address: &net.UnixAddr{}}}, local, "Listener"},
		"listener of its own type": {Config{Listener: listenerAt{address: streamAddress("127.0.0.1:7000")}}, local, "streamAddress and not a *net.TCPAddr"},
		"listener without address": {Config{Listener: listenerAt{}}, local, "Listener"},
		"empty key":                {Config{Hostname: public, ClusterKey: []byte{}}, public, "Hostname"},
		"accept without a key":     {Config{Hostname: public, SecurityMode: security.Accept}, public, `"accept", "prefer"`},
		"only certificates":        {Config{Hostname: public, TLS: new(tls.Config)}, public, `"accept-key", "prefer-key"`},
	} {
		t.Run(name, func(t *testing.T) {
			err := c.config.WithDefaults().CheckExposure(c.own)
			if (err == nil) != (c.want == "") {
				t.Fatalf("got %v, want %q", err, c.want)
			}
			for _, part := range []string{c.want, "copycat keygen", "Insecure"} {
				if err != nil && (!errors.Is(err, fault.ErrConfig) || !strings.Contains(err.Error(), part)) {
					t.Errorf("got %v, want ErrConfig with %s", err, part)
				}
			}
			keyed, open := c.config.WithDefaults(), c.config.WithDefaults()
			keyed.ClusterKey, open.Insecure = make([]byte, 16), true
			if err := errors.Join(keyed.CheckExposure(c.own), open.CheckExposure(c.own)); err != nil {
				t.Errorf("with a key or Insecure: %v", err)
			}
		})
	}
}
