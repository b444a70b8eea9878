package hosttest_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/copycat-replication/copycat/internal/testing/long"
	"github.com/copycat-replication/copycat/internal/testing/rig"
)

// After a restart of all nodes, the previous leaders return before any election timeout has passed.
func TestManyGroupsReopenWithoutATimeout(t *testing.T) {
	long.Medium(t)
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		m := newManyGroups(t, enoughGroups, nil)
		term := newestTerm(m.Cluster, m.Nodes...)
		m.StopAll()
		m.StartAll()
		m.subscribeAll(enoughGroups)
		t.Logf("reopened in %v", m.writeAll(400*time.Millisecond))
		if now := newestTerm(m.Cluster, m.Nodes...); now != term+1 {
			t.Errorf("term %d is followed by term %d", term, now)
		}

		m.StopAll()
		m.Nodes[1].Start()
		m.Nodes[2].Start()
		m.subscribeAll(enoughGroups)
		m.writeAll(6 * time.Second) // without the previous leaders, by Raft's timeouts
	})
}

// A previous leader that returns late deposes none of its successors.
func TestReturningLeaderOfManyGroupsFollows(t *testing.T) {
	long.Medium(t)
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		m := newManyGroups(t, enoughGroups, nil)
		previous := m.Nodes[0]
		previous.Stop()
		m.writeAll(10 * time.Second)
		previous.Start()
		time.Sleep(2 * time.Second)
		for i := range enoughGroups {
			if leads(previous, rig.Structure(uint64(i+1))) {
				t.Errorf("it leads group %d again", i+1)
			}
		}
		m.writeAll(20 * time.Millisecond)
	})
}

// In one group of ten, the two remaining voters draw the same election timeout. A vote can still split in the rare
// case that a replica grants a pre-vote and times out in the same step.
func TestCrossedPreVotesRarelySplitTheVote(t *testing.T) {
	long.Medium(t)
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		const groups = 2 * enoughGroups
		m := newManyGroups(t, groups, nil)
		term := newestTerm(m.Cluster, m.Nodes...)
		m.StopAll()
		m.Nodes[1].Start()
		m.Nodes[2].Start()
		m.subscribeAll(groups)
		m.writeAll(10 * time.Second)
		split := 0
		for i := range groups {
			if st, _ := m.Nodes[2].Host.GroupStatus(rig.Structure(uint64(i + 1))); st.Term > term+1 {
				split++
			}
		}
		if split > groups/30 {
			t.Errorf("%d of %d groups needed a second election", split, groups)
		}
	})
}
