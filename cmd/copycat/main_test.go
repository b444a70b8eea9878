package main

import (
	"bytes"
	"os"
	"os/signal"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/cmd/copycat/internal/supervisor"
	"github.com/copycat-replication/copycat/internal/testing/nodetest"
)

func TestMain(m *testing.M) {
	supervisor.RunIfAsked()
	ignored := slices.DeleteFunc([]os.Signal{syscall.SIGHUP, os.Interrupt}, func(s os.Signal) bool { return !signal.Ignored(s) })
	caught := make(chan os.Signal, 1) // the first use of package signal must not be in virtual time
	signal.Notify(caught, os.Interrupt)
	signal.Stop(caught)
	if os.Getenv(asCommand) != "" {
		runAsCommand()
	}
	for _, s := range ignored { // under nohup or in a background job, the commands would ignore it too
		signal.Notify(caught, s)
	}
	os.Exit(nodetest.Run(m))
}

// TestUsage has the command typed as people do who need help with it.
func TestUsage(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		typed string
		code  int
		say   string
	}{
		{"", 2, "usage: copycat COMMAND"},
		{"-h", 0, "usage: copycat COMMAND"},
		{"help", 0, "usage: copycat COMMAND"},
		{"mend DIR", 2, `no command "mend"`},
		{"status -h", 0, "usage: copycat status [FLAGS] DIR"},
		{"wait -h", 0, "a single voter counts as healthy"},
		{"inspect -h", 0, "It changes nothing"},
		{"recover -h", 0, "FIRST try to start the lost nodes"},
		{"purge -h", 0, "The node may run, except with -used"},
		{"forget -h", 0, "All that the structure held is lost"},
		{"help purge", 0, "The node may run, except with -used"},
		{"help stauts", 2, `the nearest is "status"`},
		{"status", 2, "expected DIR; COPYCAT_DIR"},
		{"status DIR -json", 1, "no node runs"},
		{"status DIR -jsno", 2, "not defined: -jsno"},
		{"status -- -json", 1, "stat -json"},
		{"leave DIR --timeout 0s -yes", 2, "-timeout must be positive"},
		{"inspect DIR OTHERDIR", 2, "expected DIR"},
		{"inspect localhost:8080", 2, "not a network address"},
		{"recover DIR [::1]:8080", 2, "not a network address"},
		{"inspect ./localhost:8080", 1, "localhost:8080"},
		{"completion bash", 0, "complete -o default"},
		{"completion csh", 2, "bash, zsh or fish"},
		{"__complete rem", 0, "remove-node\n"},
		{"__complete help ver", 0, "version\n"},
		{"__complete serve --gossip", 0, "--gossip-port\n"},
		{"__complete leave DIR -y", 0, "-yes\n"},
	} {
		var out bytes.Buffer
		if code := run(t.Context(), strings.Fields(c.typed), strings.NewReader(""), &out, &out); code != c.code || !strings.Contains(out.String(), c.say) {
			t.Errorf("copycat %s: %d, without %q\n%s", c.typed, code, c.say, &out)
		}
	}
}

func TestUsageErrorsQuoteNoOperand(t *testing.T) {
	t.Parallel()
	for _, value := range []string{"-1", "-secret", "-----BEGIN KEY-----\nsecret", "-ttl=secret", "-json=secret", "-ttl", "-h"} {
		if said := expect(t, 2, "write -- before", "put", "DIR", "map", "key", value); strings.Contains(said, "secret") {
			t.Errorf("it says %q", said)
		}
	}
	if said := expect(t, 2, "write -- before", "keygen", "-----BEGIN KEY-----\nsecret"); strings.Contains(said, "secret") {
		t.Errorf("it says %q", said)
	}
	expect(t, 2, "the nearest is -json", "status", "DIR", "-jsno")
	expect(t, 0, "Write -- before", "put", "-h")
}

type brokenWriter struct{}

func (brokenWriter) Write([]byte) (int, error) { return 0, os.ErrClosed }

func TestLostOutputIsAFailure(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	start(t, &copycat.Config{CopyCatDataDir: dir, Profile: copycat.Local})
	for _, command := range []string{"status", "ls", "wait", "inspect"} {
		var said strings.Builder
		if code := run(t.Context(), []string{command, dir}, nil, brokenWriter{}, &said); code != 1 {
			t.Errorf("copycat %s: exit code %d: %s", command, code, &said)
		}
	}
}

func TestDirFromEnvironment(t *testing.T) {
	dir := t.TempDir()
	cc := start(t, &copycat.Config{CopyCatDataDir: dir, Profile: copycat.Local})
	t.Setenv("COPYCAT_DIR", dir)
	file := filepath.Join(t.TempDir(), "backup")
	expect(t, 0, cc.Status().NodeID, "status", "-json")
	expect(t, 0, cc.Status().NodeID, "inspect")
	expect(t, 0, "backed up", "backup", file, "-force")
	expect(t, 1, "no node runs", "status", t.TempDir())
	t.Setenv("COPYCAT_DIR", filepath.Join(t.TempDir(), "new"))
	expect(t, 0, "restored", "restore", file)
}
