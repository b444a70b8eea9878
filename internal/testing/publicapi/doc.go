// Package publicapi tests the root package's API on whole clusters, mostly in virtual time. Unlike package integration,
// it is in the quick tier, and the gate runs it under the race detector.
package publicapi
