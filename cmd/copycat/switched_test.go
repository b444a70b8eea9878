package main

import (
	"bytes"
	"errors"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/internal/node/creds/pki"
	"github.com/copycat-replication/copycat/internal/testing/long"
)

// The stopped node remembers only the gossip ports, which the others have closed since.
func TestRecoverFindsNodesThatHaveSwitchedToASinglePort(t *testing.T) {
	long.Medium(t)
	t.Parallel()
	o := &outage{t: t, cfgs: []*copycat.Config{config(t, "berlin"), config(t, "lisbon"), config(t, "paris")}}
	o.nodes, o.id = three(t, o.cfgs)
	settled(t, o.nodes)
	o.stop(0)
	for _, i := range []int{1, 2} {
		o.stop(i)
		o.cfgs[i].SinglePort = true
		o.nodes[i] = start(t, o.cfgs[i])
	}
	o.recoverAll([]string{o.dir(0)}, 1, errQuorumMayLive.Error(), "runs and has replicas", "runs and has replicas")
	o.stop(1, 2)
	o.recoverAll([]string{o.dir(0)}, 0, "recovered catalog")
}

func TestCopyFindsItsOriginalAfterASwitchToASinglePort(t *testing.T) {
	long.Medium(t)
	t.Parallel()
	original, copied := config(t, "berlin"), config(t, "berlin")
	start(t, original).Shutdown()
	copied.Hostname = original.Hostname // so the copy gets other ports, and stores them
	noError(t, os.CopyFS(copied.CopyCatDataDir, os.DirFS(original.CopyCatDataDir)))
	original.SinglePort = true
	start(t, original)
	for _, copied.SinglePort = range []bool{false, true} {
		cc, err := copycat.NewCopyCat(copied)
		if err == nil {
			cc.Shutdown()
		}
		if !errors.Is(err, copycat.ErrDuplicateNode) {
			t.Fatalf("the start of a copy with SinglePort %v returns %v", copied.SinglePort, err)
		}
	}
}

// The mode makes only the key optional here, because the node has required TLS on its own.
func TestSinglePortRefusesAnOptionalKeyBesideEstablishedTLS(t *testing.T) {
	long.Medium(t)
	t.Parallel()
	cfg, certs := config(t, "berlin"), t.TempDir()
	node, err := pki.ParseNode("berlin=" + cfg.Hostname)
	noError(t, err)
	_, err = pki.Issue(certs, []pki.Node{node}, time.Now(), time.Now().Add(time.Hour))
	noError(t, err)
	flags := newFlags(command{name: "serve"}, io.Discard)
	noError(t, cfg.ParseFlags(flags, []string{"-tls-dir", filepath.Join(certs, "berlin")}))
	start(t, cfg).Shutdown()

	cfg.SinglePort, cfg.ClusterKey, cfg.SecurityMode = true, bytes.Repeat([]byte{1}, 32), copycat.SecurityAccept
	cc, err := copycat.NewCopyCat(cfg)
	if err == nil {
		cc.Shutdown()
	}
	if !errors.Is(err, copycat.ErrConfig) || !strings.Contains(err.Error(), "SinglePort") {
		t.Fatalf("the start returns %v", err)
	}
	cfg.SinglePort = false
	start(t, cfg)
}
