package roster

import (
	"testing"
	"time"

	"github.com/oklog/ulid/v2"

	"github.com/copycat-replication/copycat/gossip"
	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/node/disk/datadir"
)

func TestWhichSwapsDelayATakeOver(t *testing.T) {
	const replaceAfter, day = 20 * time.Minute, 24 * time.Hour
	now := time.Unix(1e9, 0)
	node := func(pod string, age, downFor time.Duration) gossip.Node {
		created := id.Node(ulid.MustNew(ulid.Timestamp(now.Add(-age)), nil))
		return gossip.Node{ID: created, Name: pod, Transport: pod, Alive: downFor == 0, Since: now.Add(-downFor)}
	}
	lost, empty, volume := node("own", 3*day, time.Minute), node("other", time.Minute, 0), node("other", 2*day, 0)
	for name, c := range map[string]struct {
		known  []gossip.Node
		record *datadir.Peer // of the other pod's volume
		want   bool
	}{
		"a node that is merely down":     {known: []gossip.Node{node("other", day, time.Minute)}},
		"an earlier swap":                {known: []gossip.Node{empty, node("other", day, 2*time.Minute)}, want: true},
		"a later swap":                   {known: []gossip.Node{empty, node("other", day, time.Second)}, want: true},
		"a swap that is old":             {known: []gossip.Node{empty, node("other", day, replaceAfter)}},
		"gossip still reports both":      {known: []gossip.Node{empty, volume}, want: true},
		"a stand-in that restarts":       {known: []gossip.Node{node("other", time.Minute, time.Second), node("other", day, time.Minute)}, want: true},
		"a volume that is back":          {known: []gossip.Node{volume, node("other", time.Minute, time.Second)}},
		"an old directory under a mount": {known: []gossip.Node{volume, node("other", day, time.Second)}, want: true},
		"an unknown time":                {[]gossip.Node{empty}, &datadir.Peer{}, true},
		"forgotten by gossip":            {[]gossip.Node{empty}, &datadir.Peer{Down: now.Unix() - 900, Replaced: true}, true},
		"removed":                        {[]gossip.Node{empty}, &datadir.Peer{Down: now.Unix(), Gone: true}, false},
	} {
		r, all := &Roster{started: now}, records{}
		if c.record != nil {
			c.record.Name, c.record.Address = volume.Name, volume.Transport
			all[volume.ID] = *c.record
		}
		r.current.Store(&all)
		if got := r.Swaps(append(c.known, lost, node("own", time.Second, 0)), now, replaceAfter).HasOther(lost); got != c.want {
			t.Errorf("%s: %v, want %v", name, got, c.want)
		}
	}
}

func TestGroupRisksOneVoteOnStandIns(t *testing.T) {
	node := func(n byte, pod string, alive bool) gossip.Node {
		return gossip.Node{ID: id.Node{n}, Name: pod, Transport: pod, Alive: alive}
	}
	a, b, nextA, nextB := node(1, "a", false), node(2, "b", false), node(3, "a", true), node(4, "b", true)
	swaps := Swaps{machineOf(a): {a, nextA}, machineOf(b): {b, nextB}}
	for name, c := range map[string]struct {
		lost, otherVoter gossip.Node
		want             bool
	}{
		"the other machine has no vote": {b, node(5, "c", true), false},
		"the first of two":              {a, b, false},
		"the second of two":             {b, a, true},
		"the other stand-in votes":      {a, nextB, true},
		"its own stand-in votes":        {b, nextB, true},
	} {
		if got := swaps.Delays(c.lost, []id.Node{c.lost.ID, c.otherVoter.ID}); got != c.want {
			t.Errorf("%s: %v, want %v", name, got, c.want)
		}
	}
}

func TestEachRunOfAStandInIsNewOnce(t *testing.T) {
	self, standIn := gossip.Node{ID: id.Node{1}, Name: "pod", Transport: "here"}, id.Node{2}
	var stored []datadir.Peer
	for incarnation := range uint64(2) {
		all := records{standIn: {NodeID: standIn.String(), Name: "pod", Address: "here", Incarnation: incarnation + 1}}
		if !all.hasNewRunOn(self, stored) {
			t.Errorf("run %d is missed", incarnation+1)
		}
		if stored = all.sorted(); all.hasNewRunOn(self, stored) {
			t.Errorf("run %d is new although it is stored", incarnation+1)
		}
	}
}
