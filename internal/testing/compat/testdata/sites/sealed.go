package main

import (
	"context"
	"encoding/json"
	"log"
	"os"
	"path/filepath"
	"time"

	"github.com/copycat-replication/copycat/archive"
	"github.com/copycat-replication/copycat/internal/node"
	"github.com/copycat-replication/copycat/internal/testing/compat/specimen"
)

// writeSealed archives one node whose clock is eight hours ahead, and again after the clock has been corrected.
func writeSealed(ctx context.Context, dir string) {
	store := archive.Dir(filepath.Join(dir, "archive"))
	run := func(label string, ahead time.Duration) moment {
		now := func() time.Time { return time.Now().Add(ahead) }
		cc := start(node.WithEnvironment(ctx, node.Environment{Wall: now}), dir, "a1", "127.0.0.1", "Berlin")
		defer cc.Shutdown()
		set, err := specimen.Open(ctx, cc, time.Second)
		check(err)
		return writeAndArchive(ctx, cc, set, store, label, now)
	}
	var m struct{ BeforeStep, AfterStep moment }
	m.BeforeStep = run("before the step", 8*time.Hour)
	m.AfterStep = run("after the step", 0)
	timelines, err := archive.Describe(ctx, store)
	check(err)
	if len(timelines) != 2 {
		log.Fatalf("the archive has %d timelines, want a sealed one and its successor", len(timelines))
	}
	check(json.NewEncoder(os.Stdout).Encode(m))
}
