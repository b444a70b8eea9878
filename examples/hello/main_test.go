package main

import (
	"os"
	"testing"

	"github.com/copycat-replication/copycat"
)

// TestEachRunAppends checks that the second run starts from what the first one stored.
func TestEachRunAppends(t *testing.T) {
	t.Chdir(t.TempDir())
	out, err := os.Create("stdout")
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = out.Close() }()
	stdout := os.Stdout
	os.Stdout = out
	defer func() { os.Stdout = stdout }()

	config := copycat.DefaultConfig()
	config.CopyCatPort, config.GossipPort = 0, 0 // the manual's script runs main, in a network of its own
	meow(config)
	meow(config)

	got, err := os.ReadFile("stdout")
	if want := "meow \nmeow meow \n"; err != nil || string(got) != want {
		t.Errorf("output %q, error %v; want %q", got, err, want)
	}
}
