package main

import (
	"bytes"
	"encoding/hex"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/copycat-replication/copycat/internal/testing/long"
)

// One lost node has rejoined empty, and the other has founded a cluster, so the first cannot identify it.
func TestRecoverCatalogNeedsNoKey(t *testing.T) {
	long.Only(t)
	t.Parallel()
	o := newOutage(t, bytes.Repeat([]byte{7}, 32))
	o.wipe(o.peer)
	o.stop(0, 2)
	o.cfgs[2].CopyCatDataDir, o.cfgs[2].PeersToContact = t.TempDir(), nil
	start(t, o.cfgs[2])
	pollUntil(t, "two dead nodes", func() bool {
		s := o.nodes[1].Status()
		for _, n := range s.Nodes {
			if n.Alive && n.NodeID != s.NodeID {
				return false
			}
		}
		return true
	})
	o.recoverAll([]string{"-ask", o.dir(1), o.dir(0)}, 1, "-cluster-key-file")
	o.recoverAll([]string{"-structure", "catalog", "-yes", "-ask", o.dir(1), o.dir(0)}, 0, "UNIDENTIFIED", "recovered catalog")
}

func TestRecoverKeySources(t *testing.T) {
	want, home := bytes.Repeat([]byte{7}, 32), t.TempDir()
	text := hex.EncodeToString(want)
	noError(t, os.WriteFile(filepath.Join(home, "key"), []byte("\ufeff"+text+"\r\n"), 0o600))
	t.Setenv("HOME", home)
	t.Setenv("USERPROFILE", home)
	if _, err := probeKey(text); err == nil || strings.Contains(err.Error(), text) {
		t.Errorf("a key in place of its file: %v", err)
	}
	t.Setenv("COPYCAT_CLUSTER_KEY", "a program's own passphrase")
	for file, want := range map[string][]byte{"": nil, "~/missing": nil, "~/key\r": want} {
		t.Setenv("COPYCAT_CLUSTER_KEY_FILE", file)
		if key, err := probeKey(""); err != nil || !bytes.Equal(key, want) {
			t.Errorf("file %q in the environment: key %x, error %v", file, key, err)
		}
	}
}
