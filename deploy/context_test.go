package deploy_test

import (
	"os"
	"os/exec"
	"testing"
)

// Go marks a build as "+dirty" if its context lacks a committed file. Git reads our patterns as Docker does.
func TestImageContextHasEveryCommittedFile(t *testing.T) {
	if _, err := os.Stat("../.git"); err != nil {
		t.Skip("this tree is no Git checkout")
	}
	left, err := exec.CommandContext(t.Context(), "git", "-C", "..", "ls-files", "--cached", "--ignored", "--exclude-from=.dockerignore").CombinedOutput()
	if err != nil || len(left) > 0 {
		t.Errorf(".dockerignore leaves out committed files (%v):\n%s", err, left)
	}
}
