package replica

import (
	"slices"
	"time"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/tracker"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/grouppb"
	"github.com/copycat-replication/copycat/raftgroup/api"
	"github.com/copycat-replication/copycat/raftgroup/internal/planner"
	"github.com/copycat-replication/copycat/raftgroup/internal/sched"
)

const (
	// A site counts as stalled if it lacks entries and has stored none for standbyStall, or lags by standbyFarBehind.
	standbyStall, standbyFarBehind = 10 * time.Second, time.Minute
	// lagPrecision spaces the marks by that fraction of the lag, so that a week's lag needs under 300.
	lagPrecision = 16
)

// standbyLag is a leader's measure of how much of the committed log both sites have stored. It reads
// Raft's progress in steps that run anyway, so it neither sends messages nor wakes a quiesced group.
type standbyLag struct {
	held, mostHeld uint64       // now, and at most in this term: a site's best member may have been removed
	marks          []commitMark // of the commits beyond held, oldest first
	progressAt     time.Time
	away           bool                     // gossip saw no node of the other site at the last look
	advanced       *sched.Promise[struct{}] // resolved when held rises; nil if nobody waits
}

// commitMark says that the entries after the previous mark, up to index, were committed at about that time.
type commitMark struct {
	index uint64
	at    time.Time
}

// pairedSites returns the site of each voting node if the group should have a copy in two sites, and otherwise nil.
func (g *Replica) pairedSites() map[id.Node]string {
	sites := g.host.Sites()
	if sites == nil || g.state.Deleted || planner.StandbyObstacle(g.state.Options, sites) != "" {
		return nil
	}
	return sites
}

// behindSince returns when the oldest entry that a site lacks was committed, or zero.
func (s *standbyLag) behindSince() time.Time {
	if s == nil || len(s.marks) == 0 {
		return time.Time{}
	}
	return s.marks[0].at
}

// measureStandby runs at the end of a leader's step: with each tick, and in every step while a caller waits.
func (d *leaderDuties) measureStandby(g *Replica, ticked bool) {
	if !d.leading || !ticked && (d.standby == nil || d.standby.advanced == nil) {
		return
	}
	before := d.standby.behindSince()
	if sites := g.pairedSites(); sites == nil {
		d.standby = nil
	} else {
		if d.standby == nil {
			d.standby = &standbyLag{progressAt: g.now}
		}
		d.standby.measure(g, sites)
	}
	g.statusDirty = g.statusDirty || !d.standby.behindSince().Equal(before)
}

func (s *standbyLag) measure(g *Replica, sites map[id.Node]string) {
	var near, far uint64
	own := sites[g.host.Node]
	g.rn.WithProgress(func(r uint64, _ raft.ProgressType, pr tracker.Progress) {
		switch sites[g.state.Members[id.Replica(r)]] {
		case "":
		case own:
			near = max(near, pr.Match)
		default:
			far = max(far, pr.Match)
		}
	})
	held, commit := min(near, far), g.rn.BasicStatus().GetCommit()
	if held > s.held || len(s.marks) == 0 || s.away {
		s.progressAt = g.now
	}
	if held > s.held && s.advanced != nil {
		s.advanced.Resolve(struct{}{}, nil)
		s.advanced = nil
	}
	s.held, s.mostHeld = held, max(s.mostHeld, held)
	s.away = !slices.ContainsFunc(g.host.LiveNodes(), func(n api.Node) bool { return sites[n.ID] != "" && sites[n.ID] != own })
	s.marks = slices.DeleteFunc(s.marks, func(m commitMark) bool { return m.index <= held })
	switch last := len(s.marks) - 1; {
	case commit <= held, last >= 0 && commit == s.marks[last].index:
	case last >= 0 && g.now.Sub(s.marks[last].at) <= g.now.Sub(s.marks[0].at)/lagPrecision:
		s.marks[last].index = commit
	default:
		s.marks = append(s.marks, commitMark{commit, g.now})
	}
}

// needsRemovedCopy reports whether a removed replica on a node may have entries that the remaining members in its
// site are still getting. AwaitStandby may have confirmed them, so it must not delete itself yet.
func (d *leaderDuties) needsRemovedCopy(g *Replica, node id.Node) bool {
	d.measureStandby(g, true)
	if d.standby == nil || d.standby.held >= d.standby.mostHeld {
		return false
	}
	sites, needed := g.host.Sites(), false
	g.rn.WithProgress(func(r uint64, _ raft.ProgressType, pr tracker.Progress) {
		member := id.Replica(r)
		beside := sites[node] != "" && sites[g.state.Members[member]] == sites[node]
		needed = needed || beside && pr.Match < d.standby.mostHeld && !d.rebalancer.IsUnwell(member)
	})
	return needed
}

// Standby asks a leader how much of the log both sites have.
type Standby struct{}

// StandbyAnswer is the answer to Standby. Advanced is resolved when Held has risen, unless leadership is lost first.
type StandbyAnswer struct {
	grouppb.StandbyResponse
	Advanced *sched.Promise[struct{}]
}

func (Standby) serve(g *Replica, reply func(StandbyAnswer, error)) {
	if err := g.requireLeader(); err != nil {
		reply(StandbyAnswer{}, err)
		return
	}
	var a StandbyAnswer
	g.leader.measureStandby(g, true)
	s := g.leader.standby
	if s == nil { // without an obstacle, this node does not know of two sites yet, and the caller asks again
		a.Obstacle, a.Stalled = planner.StandbyObstacle(g.state.Options, g.host.Sites()), true
		reply(a, nil)
		return
	}
	if s.advanced == nil {
		s.advanced = sched.NewPromise[struct{}]()
	}
	a.Held, a.Advanced = s.held, s.advanced
	a.Stalled = s.away || len(s.marks) > 0 && (g.now.Sub(s.progressAt) >= standbyStall || g.now.Sub(s.behindSince()) >= standbyFarBehind)
	reply(a, nil)
}
