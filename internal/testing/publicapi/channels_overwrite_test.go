//go:build !race

package publicapi

import (
	"bufio"
	"context"
	"strings"
	"testing"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/copycattest"
	rig "github.com/copycat-replication/copycat/internal/testing/modelrig"
)

// These senders have a data race on purpose, so the race detector would fail the test.
func TestOverwrittenChangesAreRefused(t *testing.T) {
	lines := numberedLines(1000)
	for name, c := range map[string]struct {
		send     func(chan<- []byte)
		maxWrong int
	}{
		"a scanner": {func(propose chan<- []byte) {
			for in := bufio.NewScanner(strings.NewReader(strings.Join(lines, "\n"))); in.Scan(); {
				propose <- in.Bytes()
			}
		}, 0},
		"one buffer": {func(propose chan<- []byte) {
			buffer := make([]byte, 0, 64)
			for _, line := range lines {
				propose <- append(buffer, line...)
			}
		}, 1},
	} {
		t.Run(name, func(t *testing.T) {
			onBothChannels(t, 3, func(ctx context.Context, t *testing.T, sim *copycattest.Simulation, open openChannels) {
				s := open(ctx, t, sim.Node(0))
				outcomes := s.outcomes()
				time.Sleep(5 * time.Second)
				c.send(s.propose)
				close(s.propose)
				committed, failed := outcomes()
				wrong := 0
				for i, line := range committed {
					if line != lines[i] {
						wrong++
					}
				}
				if wrong > c.maxWrong || len(failed) == 0 || len(committed)+len(failed) != len(lines) {
					t.Fatalf("%d lines were committed, %d of them wrong, and %d refused", len(committed), wrong, len(failed))
				}
				for _, err := range failed {
					rig.Is(t, err, copycat.ErrBufferReused)
					rig.Is(t, err, copycat.ErrNeverCommitted)
				}
			})
		})
	}
}
