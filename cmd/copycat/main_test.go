package main

import (
	"bytes"
	"os"
	"strings"
	"testing"

	"github.com/copycat-replication/copycat/internal/testing/nodetest"
)

func TestMain(m *testing.M) {
	if os.Getenv(asCommand) != "" {
		runAsCommand()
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
		{"purge -h", 0, "must be stopped"},
		{"forget -h", 0, "All that the structure held is lost"},
		{"status", 2, "which DIR?"},
		{"status DIR -json", 2, "-json comes after DIR"},
		{"recover DIR -structure all", 2, "-structure comes after DIR"},
		{"inspect DIR OTHERDIR", 2, "one DIR at a time"},
	} {
		var out bytes.Buffer
		if code := run(t.Context(), strings.Fields(c.typed), strings.NewReader(""), &out, &out); code != c.code || !strings.Contains(out.String(), c.say) {
			t.Errorf("copycat %s: %d, without %q\n%s", c.typed, code, c.say, &out)
		}
	}
}
