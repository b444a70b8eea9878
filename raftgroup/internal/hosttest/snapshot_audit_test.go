package hosttest_test

import (
	"errors"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/copycat-replication/copycat/internal/testing/rig"
	"github.com/copycat-replication/copycat/raftgroup/api"
)

// A quiesced replica fetches the file from a peer. Without peers it reports the loss until a
// subscriber has produced a new snapshot.
func TestAuditReplacesADeletedSnapshot(t *testing.T) {
	t.Parallel()
	for _, voters := range []int{1, 3} {
		t.Run(fmt.Sprint(voters), func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				c := rig.New(t, voters, 1)
				n := c.Nodes[0]
				s := c.Born(rig.Structure(9), voters, api.Options{SnapshotEntries: 100})
				status := func() api.GroupStatus { return n.Host.Groups()[0] }
				l := newLedger(t).subscribe(n, s)
				for i := range 150 {
					if _, err := l.sub.ProposeAndWait(t.Context(), fmt.Append(nil, i)); err != nil {
						t.Fatal(err)
					}
				}
				c.Wait(time.Minute, "a quiesced replica with a snapshot", func() bool { return status().Snapshot.Index > 0 && status().Quiet })
				produce := make(chan struct{})
				l.mu.Lock()
				l.slow = produce
				l.mu.Unlock()
				if err := n.FS.RemoveAll("snapshots/0000000000000001"); err != nil {
					t.Fatal(err)
				}
				n.Host.AuditSnapshots(0, 1)
				if voters == 1 {
					c.Wait(time.Minute, "the report", func() bool { return errors.Is(status().SnapshotError, api.ErrSnapshotLost) })
					close(produce)
				}
				c.Wait(time.Minute, "the repair", func() bool {
					return n.Snapshots.Verify(1, status().Snapshot) == nil && status().SnapshotError == nil
				})
			})
		})
	}
}
