package main

import (
	"crypto/tls"
	"errors"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/internal/testing/long"
	"github.com/copycat-replication/copycat/internal/transport"
)

// remote returns the arguments that reach a node over the network, in place of its directory.
func (c *servedCluster) remote(name string) []string {
	return []string{c.nodes[name].ready["copycat"], "-tls-dir", c.dir("certs/app"), "-cluster-key-file", c.dir("cluster.key")}
}

func TestRemoteCommandsNeedMutualTLS(t *testing.T) {
	long.Medium(t)
	t.Parallel()
	c := serveCluster(t, "a")
	ready := c.nodes["a"].ready
	via := func(command string, more ...string) []string {
		return slices.Concat([]string{command}, c.remote("a"), more)
	}
	expect(t, 0, ready["id"], via("status")...)
	expect(t, 0, "backed up", via("backup", c.dir("backup"))...)
	expect(t, 0, ready["cluster"], "status", strings.TrimPrefix(ready["http"], "http://"))

	expect(t, 1, "give -cluster-key-file", "wait", ready["copycat"])
	expect(t, 1, "give -cluster-key-file", "status", ready["copycat"])
	expect(t, 1, "give -tls-dir", "wait", ready["copycat"], "-cluster-key-file", c.dir("cluster.key"))
	expect(t, 2, "only copycat status", "leave", ready["http"])
	expect(t, 1, "-cluster-key-file must", "wait", ready["copycat"], "-tls-dir", c.dir("certs/app"))
	expect(t, 0, "created", "certs", c.dir("other"), "x=127.0.0.1")
	expect(t, 1, "tls: ", via("status", "-tls-dir", c.dir("other/x"), "-tls-ca", c.dir("certs/ca.crt"))...)

	// This node has TLS and a key, but does not verify the certificates of its clients.
	cfg := config(t, "b")
	cfg.Hostname, cfg.TLS, cfg.ClusterKey = "127.0.0.1", tlsOf(t, c.dir("certs/b")), c.key(t)
	cfg.TLS.ClientAuth, cfg.TLS.ClientCAs = tls.RequestClientCert, nil
	_, err := transport.DialOperator(t.Context(), start(t, cfg).Status().CopyCatAddress, tlsOf(t, c.dir("certs/app")), c.key(t))
	if !errors.Is(err, transport.ErrNotMutual) {
		t.Errorf("got %v, want ErrNotMutual", err)
	}
}

func TestRemoteCommandWithAKeyAlone(t *testing.T) {
	long.Medium(t)
	t.Parallel()
	key, other := filepath.Join(t.TempDir(), "key"), filepath.Join(t.TempDir(), "other")
	expect(t, 0, "", "keygen", key)
	expect(t, 0, "", "keygen", other)
	cfg := config(t, "keyed")
	if err := cfg.LoadCredentials(copycat.CredentialFiles{ClusterKey: key}); err != nil {
		t.Fatal(err)
	}
	keyed, open := start(t, cfg).Status(), start(t, config(t, "open")).Status()

	expect(t, 0, keyed.NodeID, "status", keyed.CopyCatAddress, "-cluster-key-file", key)
	expect(t, 1, "-cluster-key-file must", "wait", keyed.CopyCatAddress, "-cluster-key-file", other)
	expect(t, 1, "give -cluster-key-file", "wait", keyed.CopyCatAddress)
	expect(t, 1, "if it has no key", "wait", open.CopyCatAddress, "-cluster-key-file", key)
}
