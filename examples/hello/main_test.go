package main

import (
	"flag"
	"os"
	"testing"

	"github.com/copycat-replication/copycat/internal/testing/testenv"
)

func TestMain(m *testing.M) { os.Exit(testenv.Run(m)) }

// TestEachRunAppends checks that the second run starts from what the first one stored.
func TestEachRunAppends(t *testing.T) {
	t.Chdir(t.TempDir())
	out, err := os.Create("stdout")
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = out.Close() }()
	stdout, args, flags := os.Stdout, os.Args, flag.CommandLine
	defer func() { os.Stdout, os.Args, flag.CommandLine = stdout, args, flags }()

	os.Stdout, os.Args = out, []string{"hello", "-port", "0", "-gossip-port", "0"}
	for range 2 {
		flag.CommandLine = flag.NewFlagSet("hello", flag.ContinueOnError)
		main()
	}

	got, err := os.ReadFile("stdout")
	if want := "meow \nmeow meow \n"; err != nil || string(got) != want {
		t.Errorf("output %q, error %v; want %q", got, err, want)
	}
}
