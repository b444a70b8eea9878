package compare

import (
	"context"
	"errors"
	"os"
	"path/filepath"

	"github.com/copycat-replication/copycat/internal/testing/released"
)

// lastRelease is the commit of the only release that a comparison can run.
var lastRelease = released.Last().Short

// harnessPackages are what a release gets of the working tree, so that a change to the load generator or the driver
// counts for both sides of a comparison.
var harnessPackages = []string{"agent", "calls", "cli", "driver", "load", "measure", "ports", "remote", "report"}

const releaseMain = `package main

import (
	"os"

	"` + module + `/bench/internal/driver"
)

func main() { os.Exit(driver.Command().Main()) }
`

// buildRelease builds the benchmark program around a commit's library, which it takes from the git history.
func buildRelease(ctx context.Context, root, commit, program string, target Platform) (err error) {
	tree, err := os.MkdirTemp("", "copycat-release-")
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(tree)) }()
	archive := filepath.Join(tree, "release.tar")
	if err := runTool(ctx, root, "git", "archive", "--worktree-attributes", "-o", archive, commit, ":!bench"); err != nil {
		return err
	}
	if err := runTool(ctx, tree, "tar", "-xf", archive); err != nil {
		return err
	}
	bench := filepath.Join(tree, "bench")
	for _, name := range harnessPackages {
		if err := os.CopyFS(filepath.Join(bench, "internal", name), os.DirFS(filepath.Join(root, "bench", "internal", name))); err != nil {
			return err
		}
	}
	if err := os.WriteFile(filepath.Join(bench, "main.go"), []byte(releaseMain), 0o600); err != nil {
		return err
	}
	// With -trimpath the build cache serves every temporary directory.
	return target.goBuild(ctx, bench, program, "-trimpath", "-buildvcs=false")
}
