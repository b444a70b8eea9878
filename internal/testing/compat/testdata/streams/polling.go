//go:build polling

package main

import "github.com/copycat-replication/copycat"

// Up to release 0.13, a leader polls the subscribers before it accepts an empty snapshot.
const polls = true

func allowEmpty(provider copycat.SnapshotProvider) copycat.SnapshotProvider { return provider }
