package whole

import (
	"bytes"
	"context"
	"slices"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/internal/testing/virtual"
	"github.com/copycat-replication/copycat/structures/kv"
)

// replace backs up a structure and undoes its later writes. The workload's own checks then show that its keepers
// reopen it, that no number repeats, and that no two leases overlap. The scratch map also shows what was undone.
func replace(ctx context.Context, c *client, _ int) {
	candidates := slices.DeleteFunc(slices.Clone(workloads), func(w workload) bool { return !c.on[w.name] || !w.recreatable })
	if len(candidates) == 0 {
		return
	}
	name := virtual.Pick(c.r, candidates...).name
	id := copycat.NamedID(name)
	var backup bytes.Buffer
	if _, err := call(c, "backup "+name, func(ctx context.Context) (copycat.BackupInfo, error) {
		return copycat.Backup(ctx, c.p.Node, &backup, copycat.BackupOptions{Structures: []copycat.ID{*id}})
	}); err != nil {
		return
	}
	mark := c.unique()
	if name == "scratch" {
		inspect(c, openMap(c, name), func(m *intMap) {
			_, _ = call(c, "mark", func(ctx context.Context) (kv.Result[int64], error) { return m.Put(ctx, "mark", mark) })
		})
	}
	virtual.Sleep(ctx, virtual.Between(c.r, 0, 5*second))
	if !c.replaceUntilSettled(name, backup.Bytes()) || name != "scratch" {
		return
	}
	inspect(c, openMap(c, name), func(m *intMap) {
		// A node that has not heard of the replacement has no quorum for the old map, so this read fails there.
		e, err := call(c, "get mark", func(ctx context.Context) (kv.Entry[int64], error) { return m.Get(ctx, "mark") })
		if err == nil && e.Value == mark {
			c.violated("write survives its undo", "mark %d", mark)
		}
	})
}

// replaceUntilSettled repeats the call, as the manual says, if it may have left the structure deleted. It reports
// whether a call has succeeded. It does not use call, because a replacement ignores its deadline from the deletion on.
func (c *client) replaceUntilSettled(name string, backup []byte) bool {
	mayBeDeleted := false
	for calm := 0; calm < 3; time.Sleep(second) {
		on := c.anyClient(c.r, "operator")
		if c.c.Config(on.p.Index).NonVoting {
			continue
		}
		if c.calm.Load() {
			calm++
		}
		ctx, cancel := context.WithTimeout(on.ctx, 40*second)
		_, err := copycat.ReplaceStructure(ctx, on.p.Node, bytes.NewReader(backup), copycat.NamedID(name), copycat.RestoreOptions{AllowFewerVoters: mayBeDeleted})
		cancel()
		c.logf("%s replace %s: %v", on.name, name, err)
		switch {
		case on.p.Crashed() || unknown(err):
			mayBeDeleted = true
		case err == nil:
			return true
		case !mayBeDeleted || is(err, copycat.ErrExists):
			return false
		}
	}
	c.fail("operator cannot replace", "%s", name)
	return false
}
