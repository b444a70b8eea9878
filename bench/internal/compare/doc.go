// Package compare measures several systems side by side. It builds each one, and runs them in turn, each run
// in new processes. Each round begins with another system, so that the machine's drift affects all alike.
// It reports medians with their range, and ratios between runs of the same round.
//
// published.go has the scenarios of "bench all", and extras.go those that run on request.
// A system that cannot be built or run is shown as failed.
package compare
