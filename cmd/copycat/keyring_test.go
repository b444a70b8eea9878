package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/internal/testing/long"
	"github.com/copycat-replication/copycat/structures/kv"
	"github.com/copycat-replication/copycat/structures/sharded"
)

func TestCommandsWithAKeyring(t *testing.T) {
	long.Medium(t)
	t.Parallel()
	o, ctx, dir := newOutsider(t), t.Context(), t.TempDir()
	right, wrong := filepath.Join(dir, "right"), filepath.Join(dir, "wrong")
	expect(t, 0, "created", "keygen", right)
	expect(t, 0, "created", "keygen", wrong)
	text, err := os.ReadFile(right)
	noError(t, err)
	ring, err := copycat.ParseKeyring(string(text))
	noError(t, err)
	m, err := kv.Open[string](ctx, o.app, "orders", kv.WithKeyring(ring))
	noError(t, err)
	s, err := sharded.Open[string](ctx, o.app, "users", sharded.WithShards(1), sharded.WithKeyring(ring))
	noError(t, err)
	_, err = s.Put(ctx, "first", "")
	noError(t, err, s.Close(ctx), openMap(t, o.app, "plain").Close(ctx))

	for _, name := range []string{"orders", "users"} {
		o.command("", 1, "give -keyring-file", "put", name, "k", "v")
		o.command("", 1, "differs", "put", name, "k", "v", "-keyring-file", wrong)
		o.command("", 0, "put k at revision", "put", name, "k", "v", "-keyring-file", right)
		o.prints("v\n", "get", name, "k", "-keyring-file", right)
	}
	if e, err := m.Get(ctx, "k"); err != nil || e.Value != "v" {
		t.Errorf("the program reads %v, %v", e, err)
	}
	o.command("", 1, "not encrypted", "put", "plain", "k", "v", "-keyring-file", right)
	o.command("", 1, "-keyring-file", "get", "orders", "k", "-keyring-file", filepath.Join(dir, "absent"))

	noError(t, ring.Add(2, []byte(strings.Repeat("\x22", 32))), ring.Use(2))
	pollUntil(t, "the rotation", func() bool {
		g, _ := o.app.DataStructureStatus(copycat.NamedID("orders"))
		return g.Key == 2 && len(g.OldKeys) == 0
	})
	expect(t, 0, "encrypted with key 2\n", "status", "-verbose", o.cluster.dir("app"))
	expect(t, 0, "the cluster needs key 1 for users; key 2 for orders\n", "status", o.cluster.dir("app"))
	expect(t, 0, `"cluster_keys"`, "status", "-json", o.cluster.dir("app"))
	expect(t, 0, "key 1 for users; key 2 for orders\n", "ls", o.cluster.dir("app"))
	expect(t, 0, "backed up", "backup", o.cluster.dir("app"), filepath.Join(dir, "backup"))
	expect(t, 0, " key 2\n", "restore", "-verify", filepath.Join(dir, "backup"))
	noError(t, m.Close(ctx), os.WriteFile(right, []byte("\ufeff2 "+strings.Repeat("22", 32)), 0o600))
	o.command("", 0, "", "put", "orders", "brief", "v", "-ttl", "1ms", "-keyring-file", right)
	o.prints("k\n", "keys", "orders", "-keyring-file", right) // from the snapshot, and after a timer
	o.leftNothing("orders", 0)
}

func TestCommandsRefuseOctalNumbers(t *testing.T) {
	t.Parallel()
	expect(t, 2, "write 730, or 472", "certs", "-days", "0730", t.TempDir(), "a")
	expect(t, 2, "-from", "tail", "-from", "010", t.TempDir(), "log")
}
