package raftgroup

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/pb/grouppb"
	"github.com/copycat-replication/copycat/raftgroup/internal/grouplog"
	"github.com/copycat-replication/copycat/raftgroup/internal/planner"
)

// enoughVoters is how many voters have to be there so that a majority is left without any one of
// them; of one or two, all.
func enoughVoters(voters int) int { return min(voters, voters/2+2) }

// voterCheck has a leader wait for enough voters, and not only for a majority: for their word,
// and until they have the log up to some index.
type voterCheck struct {
	until      time.Time // who has not answered by then is not waited for
	goal       uint64    // 0: what is committed now
	heard      map[id.Replica]bool
	unwritable map[id.Node]bool // their voters answer, and would not help to commit
}

// complete reports whether nobody needs to be waited for any more. index covers all that
// was committed before the question.
func (c *voterCheck) complete(g *Group, index uint64) bool {
	if c == nil {
		return true
	}
	if c.goal == 0 {
		c.goal = index
	}
	if g.now.After(c.until) {
		return true
	}
	there, held := 0, g.progress()
	for _, r := range g.state.Conf.GetVoters() {
		if r := id.Replica(r); c.heard[r] && held[r] >= c.goal && !c.unwritable[g.state.Members[r]] {
			there++
		}
	}
	return there >= enoughVoters(len(g.state.Conf.GetVoters()))
}

// noteVoterReply notes a follower's answer: whatever else it says, it may not hear its leader.
func (g *Group) noteVoterReply(m *raftpb.Message) {
	if t := m.GetType(); t != raftpb.MsgAppResp && t != raftpb.MsgHeartbeatResp || m.GetTerm() != g.term() {
		return
	}
	noted := false
	for _, q := range g.confirmations {
		if q.check != nil {
			q.check.heard[id.Replica(m.GetFrom())], noted = true, true
		}
	}
	if noted {
		g.answerConfirmations()
	}
}

// healthStep replies with how the group does, at its leader.
func (g *Group) healthStep(goal uint64, unwritable map[id.Node]bool, reply func(*grouppb.HealthResponse_Group, error)) {
	timeout := min(g.election(), g.host.cfg.CallTimeout/2)
	check := &voterCheck{until: g.now.Add(timeout), goal: goal, heard: map[id.Replica]bool{g.self: true}, unwritable: unwritable}
	g.confirmWith(&leadConfirmation{check: check, done: func(err error) {
		if err != nil {
			reply(nil, err)
			return
		}
		reply(&grouppb.HealthResponse_Group{Index: g.state.Index, Lacks: g.lacks(check)}, nil)
	}})
}

// lacks says, for people, what a group lacks, by what its voters have answered.
func (g *Group) lacks(check *voterCheck) string {
	v := g.leader.rebalancer.view(g, g.host.liveNodes())
	d := v.Decide()
	switch {
	case grouplog.IsJoint(g.state.Conf):
		return d.Waits
	case len(v.Voters) < planner.FewVoters && d.Grows:
		return d.Waits
	}
	there, why, held := 0, "", g.progress()
	for _, r := range v.Voters {
		switch behind := int64(check.goal) - int64(held[r]); {
		case !check.heard[r]:
			why = fmt.Sprintf("replica %d on node %s does not answer its leader", r, v.Members[r])
		case check.unwritable[v.Members[r]]:
			why = cannotWrite(r, v.Members[r])
		case behind > 0 && why == "":
			why = fmt.Sprintf("replica %d on node %s has %d log entries still to get", r, v.Members[r], behind)
		case behind <= 0:
			there++
		}
	}
	if there >= enoughVoters(len(v.Voters)) {
		return ""
	}
	return why
}

// writable returns errRefused if the log here takes no entries now. A group in which nothing is
// written does not notice that. A disk that hangs shows only if a write waits for it.
func (h *Host) writable(ctx context.Context) error {
	if err := h.log.Health(); err != nil {
		return fmt.Errorf("%w: %w", errRefused, err)
	}
	ctx, cancel := h.tasks.Within(ctx, h.cfg.CallTimeout/2) // so that the answer comes in time
	defer cancel()
	if err := h.tasks.Await(ctx, h.probeLog().answered); err != nil {
		return fmt.Errorf("%w: the log does not answer: %w", errRefused, err)
	}
	return nil
}

// serveHealth answers a node that waits for its groups: see health.
func (h *Host) serveHealth(ctx context.Context, request []byte) (protoMessage, error) {
	var req grouppb.HealthRequest
	if err := decode(request, &req); err != nil {
		return nil, err
	}
	if len(req.Groups) > maxHealthAsked {
		return nil, fmt.Errorf("%w: %d groups, the limit is %d", errBadMessage, len(req.Groups), maxHealthAsked)
	}
	return h.health(ctx, &req), nil
}

// health says how groups do that are led here. One that rests is not woken: all its members have
// agreed that they hold the same, and it is enough that their nodes still answer, and can write.
func (h *Host) health(ctx context.Context, req *grouppb.HealthRequest) *grouppb.HealthResponse {
	// So that the answer comes in time. A step waits for voters as long as this does for nodes, and then has to say who is missing.
	steps, done := h.tasks.Within(ctx, h.cfg.CallTimeout*3/4)
	defer done()
	ctx, cancel := h.tasks.Within(ctx, h.cfg.CallTimeout/2)
	defer cancel()
	resp := &grouppb.HealthResponse{Groups: make([]*grouppb.HealthResponse_Group, len(req.Groups))}
	asked := make([]*promise[*grouppb.HealthResponse_Group], len(req.Groups))
	groups := make([]*Group, len(req.Groups))
	for i, q := range req.Groups {
		key, err := groupKey(q)
		if groups[i] = h.replica(key); err != nil || groups[i] == nil {
			later, here := h.Group(key.Structure)
			resp.Groups[i] = &grouppb.HealthResponse_Group{
				Lacks: fmt.Sprintf("node %s, which was asked, has no replica of it", h.cfg.Node),
				Over:  here && key.Incarnation.Less(later.Status().Group.Incarnation),
			}
		}
	}
	unwritable := make(map[id.Node]bool)
	for _, b := range req.Unwritable {
		if node, err := id.NodeFromBytes(b); err == nil { // else it is no voter's
			unwritable[node] = true
		}
	}
	for since, open := h.watch.tick(), true; open; {
		open = false
		for i, g := range groups {
			if resp.Groups[i] != nil || asked[i] != nil {
				continue
			}
			rests, unheard := h.watch.restsAndHeard(g, since)
			switch {
			case !rests:
				asked[i] = newPromise[*grouppb.HealthResponse_Group]()
				if !g.call(func() { g.healthStep(req.Groups[i].Goal, unwritable, asked[i].resolve) }) {
					asked[i].resolve(nil, ErrClosed)
				}
			case unheard.IsZero():
				st := g.status.Load()
				resp.Groups[i] = &grouppb.HealthResponse_Group{Index: st.Applied, Lacks: lacksWriters(st.Voters, unwritable)}
			case ctx.Err() != nil:
				resp.Groups[i] = &grouppb.HealthResponse_Group{Lacks: fmt.Sprintf("node %s, which has a replica of it, does not answer", unheard)}
			default:
				open = true
			}
		}
		if open {
			_ = h.sleep(ctx, h.cfg.TickInterval) // the next look sees whether ctx has ended
		}
	}
	for i, a := range asked {
		if a != nil {
			resp.Groups[i] = h.diagnosis(a.await(steps, h.tasks))
		}
	}
	return resp
}

// lacksWriters says, for people, what a group lacks all of whose voters answer and have the log.
func lacksWriters(voters map[id.Replica]id.Node, unwritable map[id.Node]bool) (why string) {
	there := 0
	for _, r := range slices.Sorted(maps.Keys(voters)) {
		if unwritable[voters[r]] {
			why = cannotWrite(r, voters[r])
		} else {
			there++
		}
	}
	if there >= enoughVoters(len(voters)) {
		return ""
	}
	return why
}

func cannotWrite(r id.Replica, node id.Node) string {
	return fmt.Sprintf("replica %d on node %s cannot write: the disk there is full, has failed or hangs, or the node does not answer", r, node)
}

// diagnosis is what a group's step has said, or why it has said nothing.
func (h *Host) diagnosis(a *grouppb.HealthResponse_Group, err error) *grouppb.HealthResponse_Group {
	if err == nil {
		return a
	}
	a = &grouppb.HealthResponse_Group{Lacks: fmt.Sprintf("node %s, which leads it or has led it, says: %v", h.cfg.Node, err)}
	var nl *notLeader
	if errors.As(err, &nl) && !nl.leader.IsZero() {
		a.Leader = nl.leader[:]
	}
	return a
}
