package main

import (
	"os"
	"testing"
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

	main()
	main()

	got, err := os.ReadFile("stdout")
	if want := "meow \nmeow meow \n"; err != nil || string(got) != want {
		t.Errorf("output %q, error %v; want %q", got, err, want)
	}
}
