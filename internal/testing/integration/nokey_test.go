//go:build system

package integration

import (
	"context"
	"errors"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/copycat-replication/copycat"
)

// publicListener listens on loopback, and claims an address that other machines reach.
type publicListener struct{ net.Listener }

func (publicListener) Addr() net.Addr { return &net.TCPAddr{IP: net.IPv4(192, 0, 2, 1), Port: 443} }

// A node behind a proxy listens on loopback too, so no case opens a port to other machines.
func TestReachableNodeNeedsAKey(t *testing.T) {
	t.Parallel()
	for exposed, expose := range map[string]func(*testing.T, *copycat.Config){
		"Hostname": func(_ *testing.T, c *copycat.Config) { c.Hostname, c.BindAddress = "192.0.2.1", "127.0.0.1" },
		"Listener": func(t *testing.T, c *copycat.Config) {
			l, err := listen(t, "127.0.0.1:0")
			if err != nil {
				t.Fatal(err)
			}
			c.Listener = publicListener{l}
		},
	} {
		t.Run(exposed, func(t *testing.T) {
			t.Parallel()
			config := func() *copycat.Config {
				cfg := testConfig(t, "")
				cfg.CopyCatDataDir = filepath.Join(cfg.CopyCatDataDir, "new")
				cfg.Dial = func(context.Context, string, string) (net.Conn, error) { return nil, errors.ErrUnsupported }
				cfg.Bootstrap = true
				expose(t, cfg)
				return cfg
			}
			cfg := config()
			if err := refused(t, cfg, copycat.ErrConfig); !strings.Contains(err.Error(), exposed) || !strings.Contains(err.Error(), "copycat keygen") {
				t.Errorf("%v does not name %s and the command", err, exposed)
			}
			if _, err := os.Stat(cfg.CopyCatDataDir); !errors.Is(err, fs.ErrNotExist) {
				t.Errorf("the refused node has made its directory: %v", err)
			}
			keyed, open := config(), config()
			keyed.ClusterKey, open.Insecure = []byte("sixteen byte key"), true
			start(t, keyed)
			start(t, open)
		})
	}
}
