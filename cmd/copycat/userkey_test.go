package main

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/internal/testing/long"
	"github.com/copycat-replication/copycat/internal/testing/testenv"
)

// serveWithHome runs a node in a process that has another home directory, or none, and returns its output once it has failed.
func serveWithHome(t *testing.T, home string, flags ...string) string {
	t.Helper()
	self, err := os.Executable()
	noError(t, err)
	cmd := exec.CommandContext(t.Context(), self, append([]string{"serve", "-port", "0", "-gossip-port", "0"}, flags...)...)
	cmd.Env = append(os.Environ(), asCommand+"=1", "COPYCAT_DIR="+t.TempDir(), "HOME="+home, testenv.ConfigDirVariable()+"="+home)
	stdin, err := cmd.StdinPipe()
	noError(t, err)
	var said strings.Builder
	cmd.Stderr = &said
	out, err := cmd.StdoutPipe()
	noError(t, err)
	noError(t, cmd.Start())
	if n, _ := out.Read(make([]byte, 1)); n > 0 {
		t.Errorf("%v: the node has started", flags)
		noError(t, stdin.Close()) // that ends the child
	}
	_ = cmd.Wait() // the output says how it has failed
	return said.String()
}

func TestSecondProcessWithoutAHomeIsToldWhy(t *testing.T) {
	long.Medium(t)
	t.Parallel()
	peer := start(t, &copycat.Config{CopyCatDataDir: t.TempDir()}).Status().GossipAddress
	for _, flag := range []string{"-non-voting", "-bootstrap", "-bootstrap-expect=2"} {
		if said := serveWithHome(t, "", "-peers", peer, "-join-timeout", "1h", flag); !strings.Contains(said, "only with nodes of its own process") {
			t.Errorf("%s: %s", flag, said)
		}
	}
}

func TestMemberThatRestartsWithoutAHomeIsToldWhy(t *testing.T) {
	long.Medium(t)
	t.Parallel()
	first, dir := start(t, &copycat.Config{CopyCatDataDir: t.TempDir(), Profile: copycat.Local}), t.TempDir()
	peer := first.Status().GossipAddress
	second := start(t, &copycat.Config{CopyCatDataDir: dir, Profile: copycat.Local, PeersToContact: []string{peer}})
	await(t, second, "a replica of the catalog", func(s copycat.Status) bool { return len(s.Structures) > 0 })
	second.Shutdown()
	if said := serveWithHome(t, "", "-dir", dir, "-peers", peer); !strings.Contains(said, "only with nodes of its own process") {
		t.Error(said)
	}
}

func TestPeerWithAnotherUserKeyIsNotTakenForAbsent(t *testing.T) {
	long.Medium(t)
	t.Parallel()
	peer, home := start(t, &copycat.Config{CopyCatDataDir: t.TempDir()}).Status().GossipAddress, t.TempDir()
	if said := serveWithHome(t, home, "-peers", peer, "-join-timeout", "3s", "-bootstrap"); !strings.Contains(said, "its user's key in "+home) {
		t.Error(said)
	}
}

func TestRemoteCommandUsesTheUsersKey(t *testing.T) {
	long.Medium(t)
	t.Parallel()
	cc := start(t, &copycat.Config{CopyCatDataDir: t.TempDir(), Profile: copycat.Local})
	noError(t, cc.WaitHealthy(t.Context()))
	expect(t, 0, "healthy", "status", cc.Status().CopyCatAddress)
}

// The directory must not record the user's key, or the node could not start without it.
func TestUsersKeyBindsNoDirectory(t *testing.T) {
	long.Medium(t)
	t.Parallel()
	dir := filepath.Join(t.TempDir(), "node")
	for _, c := range []copycat.Config{{}, {Insecure: true}, {}, {ClusterKey: make([]byte, 32)}} {
		c.CopyCatDataDir, c.Profile = dir, copycat.Local
		start(t, &c).Shutdown()
	}
	if _, err := copycat.NewCopyCat(&copycat.Config{CopyCatDataDir: dir}); err == nil || !strings.Contains(err.Error(), "has required a cluster key") {
		t.Errorf("with a forgotten key: %v", err)
	}
}
