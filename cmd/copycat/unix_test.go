//go:build unix

package main

import (
	"crypto/tls"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/copycat-replication/copycat/transport"
)

func TestHangupReloadsCertificates(t *testing.T) {
	t.Parallel()
	c := serveCluster(t, "a")
	expect(t, 0, "created a CA", "certs", c.dir("other"), "a=127.0.0.1")
	renewed := tlsOf(t, c.dir("other/a"))
	admitted := func(config *tls.Config) bool {
		conn, err := transport.DialOperator(t.Context(), c.nodes["a"].ready["copycat"], config, c.key(t))
		return err == nil && conn.Close() == nil
	}
	before := tlsOf(t, c.dir("certs/b"))
	noError(t, os.WriteFile(c.dir("certs/a/ca.crt"), []byte("broken"), 0o600), c.nodes["a"].cmd.Process.Signal(syscall.SIGHUP))
	if !admitted(before) || admitted(renewed) {
		t.Fatal("a failed reload changed whom the node trusts")
	}
	noError(t, os.RemoveAll(c.dir("certs/a")), os.Rename(c.dir("other/a"), c.dir("certs/a")), c.nodes["a"].cmd.Process.Signal(syscall.SIGHUP))
	pollUntil(t, "the node trusts the new CA", func() bool { return admitted(renewed) })
	c.nodes["a"].stop(t, syscall.SIGTERM)
}

func TestRestoreAsRoot(t *testing.T) {
	t.Parallel()
	if os.Geteuid() != 0 {
		t.Skip("needs root")
	}
	const user = 12345
	cfg, file := config(t, "berlin"), filepath.Join(t.TempDir(), "backup")
	openMap(t, start(t, cfg), "orders")
	expect(t, 0, "backed up", "backup", cfg.CopyCatDataDir, file)
	expect(t, 0, "chown -R USER:", "restore", file, t.TempDir())
	for _, below := range []string{".", "new/data"} {
		home := t.TempDir()
		noError(t, os.Chown(home, user, user))
		expect(t, 0, "restored", "restore", file, filepath.Join(home, below))
		noError(t, filepath.Walk(home, func(name string, info fs.FileInfo, err error) error {
			if err == nil && info.Sys().(*syscall.Stat_t).Uid != user {
				t.Errorf("%s still belongs to root", name)
			}
			return err
		}))
	}
}
