package main

import (
	"os"
	"os/exec"
	"runtime"
	"strings"
	"testing"

	"github.com/copycat-replication/copycat/internal/testing/testenv"
)

const childVariable = "COPYCAT_TEST_DURABLE_CHILD"

func TestMain(m *testing.M) {
	if os.Getenv(childVariable) == "" {
		os.Exit(testenv.Run(m))
	}
	main()
}

func TestEachRunContinuesTheJournal(t *testing.T) {
	if runtime.GOOS == "windows" {
		t.Skip("copycatbolt does not run on Windows")
	}
	program, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	t.Chdir(t.TempDir())
	run := func(input, want string) {
		t.Helper()
		cmd := exec.CommandContext(t.Context(), program, "-port", "0", "-gossip-port", "0")
		cmd.Env, cmd.Stdin, cmd.Stderr = append(os.Environ(), childVariable+"=1"), strings.NewReader(input), t.Output()
		if got, err := cmd.Output(); err != nil || string(got) != want {
			t.Fatalf("output %q, error %v; want %q", got, err, want)
		}
	}
	run("", "")
	run("one\ntwo\n", "1 \"one\"\n2 \"two\"\nlines in the journal: 2\n")
	run("three\n", "3 \"three\"\nlines in the journal: 3\n")
	if err := os.Remove("journal.db"); err != nil {
		t.Fatal(err)
	}
	run("", "lines in the journal: 3\n")
}
