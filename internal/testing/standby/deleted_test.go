//go:build system

package standby_test

import (
	"errors"
	"testing"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/internal/testing/virtual"
)

// No replica is left that could tell the waiting node of the deletion.
func TestAwaitStandbyEndsAfterADeletionThatItMissed(t *testing.T) {
	withLayout(t, "aaab", func(t *testing.T, s sites) {
		const standby = 3
		client := s.Add(func(_ int, cfg *copycat.Config) { cfg.DataCenter, cfg.NonVoting = "a", true })
		s.ok(s.Start(client))
		s.settle()
		healStandby := s.CutWhere("the standby", func(from, to int) bool { return from == standby || to == standby })
		s.put(s.open(0, "m"), "k", 2)
		waited := make(chan error, 1)
		ctx := s.within(3 * time.Minute)
		go func() { waited <- copycat.AwaitStandby(ctx, s.Node(client), copycat.NamedID("m")) }()
		time.Sleep(15 * time.Second) // the call has found the structure, also if it asked the standby first

		healClient := s.CutWhere("the client", func(from, to int) bool { return from == client || to == client })
		healStandby()
		s.ok(s.Node(0).DeleteDataStructure(s.within(time.Minute), copycat.NamedID("m")))
		time.Sleep(40 * time.Second)
		for node := range client {
			s.Net.Reset(virtual.Host(client), virtual.Host(node)) // drops the answers that the cut has held back
		}
		healClient()
		if err := <-waited; !errors.Is(err, copycat.ErrDeleted) || ctx.Err() != nil {
			t.Errorf("the wait ended with %v", err)
		}
	})
}
