// Package compat tests that a data directory written by a release opens whole in this build.
//
// Each release has two files in testdata: RELEASE.tar.gz, the data directory of a one-node
// cluster, and RELEASE.json, what that release reported to be in it. testdata/generate builds
// testdata/writer against the old commits and produces both. Never regenerate a release's
// files to make a test pass; add a pair for each new release.
//
// The two other release checks need the git history: .ci/apidiff compares the exported API, and
// the TestRelease tests of internal/testing/procrig run the release and this build in one cluster.
package compat
