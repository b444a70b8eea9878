package main

import (
	"fmt"
	"os"
	"os/exec"
	"testing"

	"github.com/copycat-replication/copycat/internal/testing/testenv"
)

// childVariable makes the test binary run the program, which ends only when it is killed.
const childVariable = "COPYCAT_TEST_HELLO"

func TestMain(m *testing.M) {
	if os.Getenv(childVariable) != "" {
		main()
		return
	}
	os.Exit(testenv.Run(m))
}

// firstVisit runs the program in dir until it has printed a count, kills it, and returns that count.
func firstVisit(t *testing.T, dir string) (total int) {
	t.Helper()
	program, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	cmd := exec.CommandContext(t.Context(), program, "-port", "0", "-gossip-port", "0")
	cmd.Dir, cmd.Env, cmd.Stderr = dir, append(os.Environ(), childVariable+"=1"), t.Output()
	out, err := cmd.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	defer func() {
		_ = cmd.Process.Kill()
		_ = cmd.Wait()
	}()
	if _, err := fmt.Fscanf(out, "visit %d", &total); err != nil {
		t.Fatalf("read the first line: %v", err)
	}
	return total
}

// TestCountSurvivesAKill checks that the second run starts from what the first one stored.
func TestCountSurvivesAKill(t *testing.T) {
	dir := t.TempDir()
	if first, second := firstVisit(t, dir), firstVisit(t, dir); first != 1 || second < 2 {
		t.Errorf("the runs begin at %d and %d, want 1 and a higher count", first, second)
	}
}
