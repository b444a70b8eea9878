// Package released lists the releases for the tests and the benchmarks. Add a new one to releases.txt.
package released

import (
	_ "embed"
	"fmt"
	"slices"
	"strings"
)

// Release is a released commit. It has no git tag.
type Release struct {
	Number string
	Level  uint32 // the highest feature level that it supports
	Short  string // the abbreviated commit, which names the release's fixtures
	Commit string
}

//go:embed releases.txt
var list string

// All lists the releases, oldest first.
var All = parse(list)

// parse skips the lines that are not releases. TestListsOfReleasesAgree notices a malformed one.
func parse(list string) (all []Release) {
	for line := range strings.Lines(list) {
		var r Release
		if _, err := fmt.Sscan(line, &r.Number, &r.Level, &r.Short, &r.Commit); err == nil {
			all = append(all, r)
		}
	}
	return all
}

// Last returns the latest release.
func Last() Release { return All[len(All)-1] }

// Since returns a release and all later ones. The number must be in All.
func Since(number string) []Release {
	return All[slices.IndexFunc(All, func(r Release) bool { return r.Number == number }):]
}

// Between returns the releases from first to last. Both numbers must be in All.
func Between(first, last string) []Release {
	since := Since(first)
	return since[:len(since)-len(Since(last))+1]
}

// Commit returns the commit of a release. The number must be in All.
func Commit(number string) string { return Since(number)[0].Commit }
