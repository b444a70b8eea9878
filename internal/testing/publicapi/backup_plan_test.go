package publicapi

import (
	"io"
	"runtime"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/internal/testing/long"
	rig "github.com/copycat-replication/copycat/internal/testing/modelrig"
	"github.com/copycat-replication/copycat/internal/testing/virtual"
)

// The backup of one structure costs the same beside ten times as many others. The test counts the process's
// allocations, so it is not parallel.
func TestBackupOfOne(t *testing.T) {
	long.Medium(t)
	virtual.Run(t, virtual.Options{Nodes: 1}, func(t *testing.T, c *virtual.Cluster) {
		cc := c.Node(0)
		one := copycat.BackupOptions{Structures: []copycat.ID{*rig.Must(cc.AllocateNewDataStructure())(t)}}
		allocated := func() uint64 {
			var before, after runtime.MemStats
			runtime.ReadMemStats(&before)
			info := rig.Must(copycat.Backup(t.Context(), cc, io.Discard, one))(t)
			runtime.ReadMemStats(&after)
			if len(info.Structures) != 1 {
				t.Fatalf("the backup has %d structures", len(info.Structures))
			}
			return after.TotalAlloc - before.TotalAlloc
		}
		beside := func(more int) uint64 {
			var creating errgroup.Group
			creating.SetLimit(50)
			for range more {
				creating.Go(func() error {
					_, err := cc.AllocateNewDataStructure()
					return err
				})
			}
			rig.Is(t, creating.Wait(), nil)
			time.Sleep(20 * time.Second) // virtual: the groups quiesce
			return min(allocated(), allocated(), allocated())
		}
		few, many := beside(100), beside(900)
		t.Logf("%d bytes beside 100 structures, and %d beside 1,000", few, many)
		if many > few*3/2 {
			t.Error("the backup of one structure allocates more beside more structures")
		}
	})
}
