package compare

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"slices"

	releaselist "github.com/copycat-replication/copycat/internal/testing/released"
)

// The released commits.
var (
	releases     = releasedCommits()
	firstRelease = releases[0]
	lastRelease  = releaselist.Last().Short
	// recentReleases build with the working tree's driver, so they can run every case that their API allows.
	recentReleases = releases[slices.Index(releases, "ded5c97d"):]
)

func releasedCommits() (commits []string) {
	for _, r := range releaselist.All {
		commits = append(commits, r.Short)
	}
	return commits
}

// driverCommit has a driver that uses only the first release's API, except for its map and locks.
const driverCommit = "2634e33e"

// HasOldDriver reports whether a system is a release that runs with the driver of driverCommit.
func HasOldDriver(system string) bool {
	return slices.Contains(releases, system) && !slices.Contains(recentReleases, system)
}

// harnessPackages know nothing of CopyCat. A release gets those of the working tree, so that a change to the load
// generator counts for both sides of a comparison.
var harnessPackages = []string{"agent", "calls", "cli", "load", "measure", "ports", "remote", "report"}

const releaseMain = `package main

import (
	"os"

	"` + module + `/bench/internal/driver"
)

func main() { os.Exit(driver.Command().Main()) }
`

// firstReleaseStore replaces the driver's map and locks, which the first release lacks.
const firstReleaseStore = `package driver

import (
	"context"

	"` + module + `/bench/internal/calls"
	"` + module + `/bench/internal/load"
)

func (*cluster) startCalls(context.Context, calls.Kind) (load.System, error) {
	return nil, load.ErrUnsupported
}
`

// noVoterList replaces the driver's list of data centers for the voters, which came with feature level 4.
const noVoterList = `package driver

import (
	"context"
	"fmt"

	"` + module + `"
	"` + module + `/bench/internal/load"
)

func nearestVoters(context.Context, copycat.CopyCat) ([]copycat.AllocationOption, error) {
	return nil, fmt.Errorf("this release cannot list data centers for the voters: %w", load.ErrUnsupported)
}
`

// lacksVoterList reports whether a release runs the working tree's driver with noVoterList.
func lacksVoterList(commit string) bool {
	isOlder := func(r releaselist.Release) bool { return r.Short == commit && r.Level < 4 }
	return slices.Contains(recentReleases, commit) && slices.ContainsFunc(releaselist.All, isOlder)
}

// buildRelease builds the benchmark program around a commit's library, which it takes from the git history.
func buildRelease(ctx context.Context, root, commit, program string, target Platform) (err error) {
	tree, err := os.MkdirTemp("", "copycat-release-")
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(tree)) }()
	parts, current := [][]string{{commit, ":!bench"}}, slices.Clone(harnessPackages)
	if slices.Contains(recentReleases, commit) {
		current = append(current, "driver")
	} else {
		parts = append(parts, []string{driverCommit, "bench/internal/driver"})
	}
	for _, part := range parts {
		archive := filepath.Join(tree, "part.tar")
		if err := runTool(ctx, root, "git", append([]string{"archive", "--worktree-attributes", "-o", archive}, part...)...); err != nil {
			return err
		}
		if err := runTool(ctx, tree, "tar", "-xf", archive); err != nil {
			return err
		}
	}
	bench := filepath.Join(tree, "bench")
	for _, name := range current {
		if err := os.CopyFS(filepath.Join(bench, "internal", name), os.DirFS(filepath.Join(root, "bench", "internal", name))); err != nil {
			return err
		}
	}
	files := map[string]string{"main.go": releaseMain}
	if commit == firstRelease {
		files["internal/driver/store.go"] = firstReleaseStore
	}
	if lacksVoterList(commit) {
		files["internal/driver/voters.go"] = noVoterList
	}
	for name, text := range files {
		if err := os.WriteFile(filepath.Join(bench, name), []byte(text), 0o600); err != nil {
			return err
		}
	}
	// With -trimpath the build cache serves every temporary directory.
	return target.goBuild(ctx, bench, program, "-trimpath", "-buildvcs=false")
}
