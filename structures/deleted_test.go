package structures_test

import (
	"strings"
	"testing"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/internal/testing/long"
	rig "github.com/copycat-replication/copycat/internal/testing/modelrig"
	"github.com/copycat-replication/copycat/internal/testing/virtual"
	"github.com/copycat-replication/copycat/structures/queue"
	"github.com/copycat-replication/copycat/structures/sharded"
)

func TestOpeningADeletedNameSaysWhatToDo(t *testing.T) {
	long.Medium(t)
	trio(t, func(t *testing.T, c *virtual.Cluster) {
		ctx, id := t.Context(), copycat.NamedID("jobs")
		expect := func(err error, remedy string) {
			t.Helper()
			rig.Is(t, err, copycat.ErrDeleted)
			if text := err.Error(); strings.Count(text, remedy) != 1 || strings.Contains(text, "birth") || strings.Contains(text, "born") {
				t.Errorf("unhelpful error: %v", err)
			}
		}
		rig.Must(openQueue(t, c.Node(0)).Put(ctx, "old"))(t)
		rig.Is(t, c.Node(0).DeleteDataStructure(ctx, id), nil)
		for range 2 { // while the replicas are going, and once only the catalog knows
			for node := range 3 {
				expect(rig.Err(queue.Open[string](ctx, c.Node(node), "jobs")), `CreateDataStructure with copycat.NamedID("jobs")`)
			}
			time.Sleep(10 * time.Second)
		}
		expect(rig.Err(copycat.SubscribeToDataStructureWith(ctx, c.Node(1), id, nil)), "CreateDataStructure")
		expect(rig.Err(sharded.Open[int](ctx, c.Node(1), "jobs")), "CreateDataStructure")
		rig.Is(t, c.Node(1).CreateDataStructure(ctx, id), nil)
		rig.Is(t, rig.Err(openQueue(t, c.Node(1)).TryTake(ctx)), queue.ErrEmpty)
	})
}
