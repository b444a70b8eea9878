package whole

import (
	"context"
	"slices"

	"github.com/copycat-replication/copycat"
)

// takeSnapshot checks a call that has succeeded: each voter that was a voter before it holds a snapshot of the
// commits that the calling node knew. The workloads notice a snapshot whose content is wrong.
func takeSnapshot(_ context.Context, c *client, _ int) {
	name := c.anyWorkload().name
	id := copycat.NamedID(name)
	before, _ := c.p.Node.DataStructureStatus(id)
	running := c.c.Running()
	if c.do("snapshot of "+name, func(ctx context.Context) error { return copycat.TakeSnapshot(ctx, c.p.Node, id) }) != nil {
		return
	}
	for _, p := range c.c.Running() {
		s, here := p.Node.DataStructureStatus(id)
		if !here || s.Deleted || s.Incarnation != before.Incarnation || !slices.Contains(running, p) {
			continue
		}
		isSameVoter := func(m copycat.MemberStatus) bool { return m.Voter && m.ReplicaID == s.ReplicaID }
		staysVoter := slices.ContainsFunc(before.Members, isSameVoter) && !c.hasLeftGroup(id, s.ReplicaID)
		if staysVoter && s.Snapshot < before.Commits {
			c.violated("snapshot not held", "%s holds a snapshot of %d commits of %s, which had %d before the call", p.Name, s.Snapshot, name, before.Commits)
		}
	}
}

// hasLeftGroup reports whether any node lists a structure's members without a replica. The replica itself may learn
// of its removal much later.
func (c *client) hasLeftGroup(id *copycat.ID, replica uint64) bool {
	for _, p := range c.c.Running() {
		s, here := p.Node.DataStructureStatus(id)
		if here && !slices.ContainsFunc(s.Members, func(m copycat.MemberStatus) bool { return m.ReplicaID == replica }) {
			return true
		}
	}
	return false
}
