package raftgroup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/grouppb"
	"github.com/copycat-replication/copycat/raftgroup/api"
	"github.com/copycat-replication/copycat/raftgroup/internal/hostenv"
	"github.com/copycat-replication/copycat/raftgroup/internal/lazymap"
	"github.com/copycat-replication/copycat/raftgroup/internal/replica"
	"github.com/copycat-replication/copycat/raftgroup/internal/wire"
)

const (
	// A node that waits for its groups looks again after pauses that double.
	firstHealthPause = 50 * time.Millisecond
	lastHealthPause  = time.Second
	// healthFresh is how old the word of a leader may be that its group is healthy before
	// it is asked again while others are waited for. In between, groups have the time to
	// fall quiet.
	healthFresh = 10 * time.Second
	// maxHealthAsked bounds the groups that one question is about.
	maxHealthAsked = 1024
)

// UnhealthyError says for which groups AwaitHealthy has waited in vain.
type UnhealthyError struct {
	Left []api.GroupStatus // Waits says what each of them lacks
	Err  error             // why it was not waited for longer
}

// Error lists what is left.
func (e *UnhealthyError) Error() string {
	return fmt.Sprintf("%s: %v", listed(e.Left, "are of groups that are not healthy"), e.Err)
}

// Unwrap makes errors.Is see why.
func (e *UnhealthyError) Unwrap() error { return e.Err }

// AwaitHealthy returns when every group that had a replica here at the call, also one that
// was set aside, or for which a subscription waited here, could do without one of its nodes:
// when its leader, which a majority confirms, has heard so many voters that a majority is
// left without any one of them, and those can write, and hold what was committed when it was first asked;
// when the replica here has applied that; and when no more voters are on their way, as long
// as there are fewer than three. A group of one voter or two is healthy with all of them. It
// does not see whether followers reach one another.
//
// With program, which is for those who cannot see it, it also waits for the program to subscribe
// to what it was subscribed to before this node started, as long as the group keeps the sessions
// of that time, and for each subscription to take what was committed before it began. One that a
// state machine has ended by its failure has to be replaced.
//
// It ends with nil, or with an *UnhealthyError when ctx ends or the host closes.
func (h *Host) AwaitHealthy(ctx context.Context, program bool) error {
	return h.awaitHealthy(ctx, healthCheck{h}.healthTargets(), program)
}

// AwaitOthersHealthy is AwaitHealthy for groups that this node need not have a replica of.
func (h *Host) AwaitOthersHealthy(ctx context.Context, groups []id.Group) error {
	all := make([]*healthTarget, len(groups))
	for i, key := range groups {
		all[i] = &healthTarget{key: key, status: api.GroupStatus{Group: key, Role: api.RoleStarting}, lacks: toTakeOver, foreign: true}
	}
	return h.awaitHealthy(ctx, all, false)
}

const toTakeOver = "this node may have to take over a voter"

func (h *Host) awaitHealthy(ctx context.Context, all []*healthTarget, program bool) error {
	waiting := false
	for pause, again := firstHealthPause, false; ; pause = min(2*pause, lastHealthPause) {
		began := h.env.Clock.Now()
		healthCheck{h}.checkHealth(ctx, all, again)
		if program {
			healthCheck{h}.checkSubscriptions(all)
		}
		var left []api.GroupStatus
		old := false
		for _, p := range all {
			if old = old || p.checkedAt.Before(began); p.lacks != "" {
				p.status.Waits = p.lacks
				left = append(left, p.status)
			}
		}
		again = false
		switch {
		case len(left) == 0 && !old:
			return nil
		case len(left) == 0 && ctx.Err() == nil && h.env.Ctx.Err() == nil:
			again = true // all at once: something may have changed since
			continue
		case ctx.Err() != nil:
			return &UnhealthyError{Left: left, Err: context.Cause(ctx)}
		case h.env.Ctx.Err() != nil:
			return &UnhealthyError{Left: left, Err: api.ErrClosed}
		}
		if !waiting { // balancing pauses, or some group might always be changing its members
			waiting = true
			h.balancer.healthWaiters.Add(1)
			defer h.balancer.healthWaiters.Add(-1)
		}
		_ = h.env.Sleep(ctx, pause) // the next look sees whether ctx has ended
	}
}

// healthTarget is a group that AwaitHealthy waits for.
type healthTarget struct {
	key       id.Group
	status    api.GroupStatus // of the replica here, as of the last look
	goal      uint64          // up to where the log was committed when its leader was first asked; 0: that has not answered
	lacks     string          // for people; "": nothing
	checkedAt time.Time       // when that was found; zero: never
	leader    id.Node         // as somebody has said; zero: nobody has
	voters    []id.Node       // as its replica here has them; without one, all holders
	turn      int             // of the holders of a group whose replica here was set aside
	obsolete  bool            // that one is of an earlier life of its structure
	foreign   bool            // it is waited for even without a replica here

	// As its leader has last said.
	voterCount int
	importing  bool
}

// healthCheck asks leaders about the groups of a host's replicas, for AwaitHealthy.
type healthCheck struct{ host *Host }

// healthTargets are the groups with a replica here whose birth is decided, and those that
// a subscription waits for: a node that has lost its disk knows of no others.
func (c healthCheck) healthTargets() (all []*healthTarget) {
	h := c.host
	h.mu.Lock()
	awaited := h.subscribers.allAwaitedLocked()
	h.mu.Unlock()
	for _, s := range awaited {
		key := id.Group{Structure: s}
		all = append(all, &healthTarget{key: key, status: api.GroupStatus{Group: key, Role: api.RoleStarting}, lacks: noReplicaYet})
	}
	known := make(map[id.Group]bool)
	add := func(st api.GroupStatus) {
		if !known[st.Group] && st.Role != api.RolePrepared && st.Group.Incarnation != (id.Incarnation{}) {
			known[st.Group] = true
			all = append(all, &healthTarget{key: st.Group, status: st, lacks: "its leader has not been asked yet"})
		}
	}
	for _, g := range h.offline.restarting() { // before those that are here: one may come back meanwhile
		add(g.Status())
	}
	for st := range h.Statuses() {
		add(*st)
	}
	for _, key := range h.SetAside() {
		add(api.GroupStatus{Group: key, Role: api.RoleSetAside})
	}
	return all
}

const noReplicaYet = "a subscription waits here for a replica"

// checkHealth has leaders asked about those groups that lack something, or of which their word is
// old, or about every one. When ctx ends it leaves what is known.
func (c healthCheck) checkHealth(ctx context.Context, all []*healthTarget, every bool) {
	h := c.host
	now := h.env.Clock.Now()
	due := slices.DeleteFunc(slices.Clone(all), func(t *healthTarget) bool {
		return t.lacks == "" && now.Sub(t.checkedAt) < healthFresh && !every
	})
	c.askLeaders(ctx, due, nil)
	// What a leader misses is said first: a node that is silent takes long to ask.
	well := slices.DeleteFunc(due, func(t *healthTarget) bool { return t.lacks != "" })
	answeredAt := h.env.Clock.Now()
	unwritable, silent := c.askWritable(ctx, well)
	for _, t := range well {
		if i := slices.IndexFunc(unwritable, t.hasVoterOn); i >= 0 {
			t.lacks = fmt.Sprintf("node %s cannot write, or has not said that it can", unwritable[i])
		}
	}
	// Leaders say whether the other voters are enough; and all of them again, if their word has got old.
	if ctx.Err() == nil && (len(unwritable) > 0 || h.env.Clock.Now().Sub(answeredAt) >= lastHealthPause) {
		c.askLeaders(ctx, well, unwritable)
	}
	for _, node := range unwritable {
		for _, t := range well {
			if err := silent[node]; err != nil && t.lacks != "" && t.hasVoterOn(node) {
				t.lacks += fmt.Sprintf(" (%v)", err) // a certificate that has expired looks like a disk that hangs
			}
		}
	}
}

func (t *healthTarget) hasVoterOn(node id.Node) bool { return slices.Contains(t.voters, node) }

// askLeaders asks about some groups, whose voters on the unwritable nodes do not count.
func (c healthCheck) askLeaders(ctx context.Context, some []*healthTarget, unwritable []id.Node) {
	h := c.host
	var nodes []id.Node // a replay must not depend on map order
	at := make(map[id.Node][]*healthTarget)
	e, now, aside := h.explainer(), h.env.Clock.Now(), h.SetAside()
	for _, p := range some {
		node, lacks := p.askWhom(h, &e, aside)
		if node.IsZero() {
			p.lacks, p.checkedAt = lacks, now
			continue
		}
		if p.lacks == "" || p.checkedAt.IsZero() { // else what was found the last time says more
			p.lacks = lacks
		}
		if at[node] == nil {
			nodes = append(nodes, node)
		}
		at[node] = append(at[node], p)
	}
	c.forEach(ctx, len(nodes), func(i int) {
		for some := range slices.Chunk(at[nodes[i]], maxHealthAsked) {
			c.askHealth(ctx, nodes[i], some, unwritable)
		}
	})
}

// askWritable lists the nodes of some groups' voters that gossip does not see, that say that their logs take no
// entries, or say nothing: to look at a disk that hangs may hang, too. silent has why calls have failed.
func (c healthCheck) askWritable(ctx context.Context, some []*healthTarget) (unwritable []id.Node, silent map[id.Node]error) {
	h := c.host
	voters := make(map[id.Node]bool)
	for _, t := range some {
		for _, n := range t.voters {
			voters[n] = true
		}
	}
	var nodes []id.Node
	for _, n := range h.env.LiveNodes() {
		if voters[n.ID] {
			nodes = append(nodes, n.ID)
			delete(voters, n.ID)
		}
	}
	unwritable = slices.SortedFunc(maps.Keys(voters), id.Node.Compare) // to call the dead would take seconds
	errs := make([]error, len(nodes))
	c.forEach(ctx, len(nodes), func(i int) {
		if nodes[i] == h.env.Node {
			errs[i] = rpcServer{h}.writable(ctx)
		} else {
			errs[i] = h.env.Ask(ctx, nodes[i], wire.MethodWritable, &grouppb.WritableRequest{}, &grouppb.WritableResponse{})
		}
	})
	for i, err := range errs {
		if errors.Is(err, wire.ErrRefused) || errors.As(err, new(hostenv.CallError)) {
			h.env.Logger.Debug("the voters on a node do not count", "node", nodes[i].String(), "error", err)
			unwritable = append(unwritable, nodes[i])
		}
		if errors.As(err, new(hostenv.CallError)) {
			lazymap.Put(&silent, nodes[i], err)
		}
	}
	return unwritable, silent
}

// forEach runs f(0) to f(n-1) side by side, and waits for them: they have to end with ctx.
func (c healthCheck) forEach(ctx context.Context, n int, f func(i int)) {
	h := c.host
	var ends []chan struct{}
	for i := range n {
		end := make(chan struct{})
		began := h.env.Spawn(func() {
			defer close(end)
			f(i)
		})
		if began {
			ends = append(ends, end)
		}
	}
	for _, end := range ends {
		_ = h.env.Tasks.Await(context.WithoutCancel(ctx), end)
	}
}

// checkSubscriptions finds out, of groups that lack nothing else, whether the program here has
// still to subscribe again, or to catch up.
func (c healthCheck) checkSubscriptions(all []*healthTarget) {
	h := c.host
	behind := make(map[id.Structure]bool)
	h.mu.Lock()
	broken := maps.Clone(h.subscribers.broken)
	for s := range h.subscribers.subs {
		if s.IsCatchingUp() {
			behind[s.Config().Structure] = true
		}
	}
	h.mu.Unlock()
	for _, t := range all {
		g := h.registry.replica(t.key)
		switch {
		case t.lacks != "" || g == nil:
		case broken[t.key.Structure] != nil:
			t.lacks = "a state machine here has failed, which ended its subscription"
		case behind[t.key.Structure]:
			t.lacks = "a subscription here has not caught up since it began"
		case g.SharedStatus().Orphaned:
			t.lacks = "the program has not subscribed again since its start"
		}
	}
}

// whyOffline says why a group has no replica at work here that should have one; "": it should not.
func (c healthCheck) whyOffline(key id.Group, aside []id.Group) string {
	h := c.host
	if slices.ContainsFunc(h.offline.restarting(), func(g *replica.Replica) bool { return g.Status().Group == key }) {
		return "the replica here is about to start again"
	}
	if later, here := h.registry.currentOf(key.Structure); here && key.Incarnation.Less(later.Status().Group.Incarnation) {
		return ""
	}
	if slices.Contains(aside, key) {
		return "the replica here is corrupt and quarantined"
	}
	return ""
}

// askWhom says which node is to be asked about a group, and what it lacks until that has answered.
func (t *healthTarget) askWhom(h *Host, e *explainer, aside []id.Group) (node id.Node, lacks string) {
	if t.key.Incarnation == (id.Incarnation{}) {
		if h.subscribers.awaits(t.key.Structure) {
			return id.Node{}, noReplicaYet
		}
		g, here := h.registry.currentOf(t.key.Structure)
		if !here {
			return id.Node{}, "" // nobody waits any more
		}
		t.key = g.Key()
	}
	t.voters = nil
	g := h.registry.replica(t.key)
	if g == nil {
		why := healthCheck{h}.whyOffline(t.key, aside)
		if why == "" && h.subscribers.awaits(t.key.Structure) { // the replica was removed while its node was away
			return id.Node{}, noReplicaYet
		}
		if why == "" && t.foreign {
			why = toTakeOver
		}
		if g = h.registry.replica(t.key); g == nil {
			return t.askHolder(h, why)
		}
	}
	st := g.Status()
	t.status = st
	if st.Deleted {
		return id.Node{}, "" // it is about to go
	}
	t.voters = slices.Collect(maps.Values(st.Voters))
	switch {
	case st.Failed:
		return id.Node{}, fmt.Sprintf("replica %d has stopped here: %v", st.Replica, st.LastError)
	case st.DiskFull:
		return id.Node{}, "the disk here is full"
	case h.env.Log.Health() != nil:
		return id.Node{}, fmt.Sprintf("the log here takes no entries: %v", h.env.Log.Health())
	case st.Role == api.RoleAwaitingSnapshot:
		return id.Node{}, fmt.Sprintf("replica %d here is getting a snapshot", st.Replica)
	case isLeaderless(&st):
		return id.Node{}, e.leaderless(&st)
	case st.LeaderNode.IsZero():
		return id.Node{}, "the replica here is starting"
	}
	return st.LeaderNode, "its leader, on node " + st.LeaderNode.String() + ", has not answered yet"
}

// askHolder is askWhom for a group that has no replica at work here: one of the nodes that
// have is asked.
func (t *healthTarget) askHolder(h *Host, why string) (node id.Node, lacks string) {
	if why == "" || t.obsolete {
		return id.Node{}, "" // deleted, moved to another node, or begun anew
	}
	others := slices.DeleteFunc(h.env.Directory.Holders(t.key.Structure), func(n id.Node) bool { return n == h.env.Node })
	t.voters = others
	switch t.turn++; {
	case !t.leader.IsZero():
		node, t.leader = t.leader, id.Node{}
	case len(others) > 0:
		node = others[t.turn%len(others)]
	default:
		return id.Node{}, why + ", and no node is seen that has another one"
	}
	return node, why + ", and its leader has not answered yet"
}

// askHealth asks a node about groups that it should lead.
func (c healthCheck) askHealth(ctx context.Context, node id.Node, some []*healthTarget, unwritable []id.Node) {
	h := c.host
	var req grouppb.HealthRequest
	for _, n := range unwritable {
		req.Unwritable = append(req.Unwritable, n[:])
	}
	for _, p := range some {
		req.Groups = append(req.Groups, &grouppb.HealthRequest_Group{
			Structure: p.key.Structure[:], Birth: p.key.Incarnation.Birth, Recovery: p.key.Incarnation.Recovery, Goal: p.goal,
		})
	}
	resp, err := &grouppb.HealthResponse{}, error(nil)
	if node == h.env.Node {
		resp = rpcServer{h}.health(ctx, &req)
	} else {
		err = h.env.Ask(ctx, node, wire.MethodHealth, &req, resp)
	}
	if err == nil && len(resp.Groups) != len(some) {
		err = fmt.Errorf("%w: %d answers to %d questions", wire.ErrBadMessage, len(resp.Groups), len(some))
	}
	if ctx.Err() != nil {
		return
	}
	for i, p := range some {
		if err != nil {
			p.lacks = fmt.Sprintf("node %s, which leads it, does not answer: %v", node, err)
		} else {
			p.onAnswer(h, node, resp.Groups[i])
		}
	}
}

// onAnswer takes the answer of a node about a group.
func (t *healthTarget) onAnswer(h *Host, node id.Node, a *grouppb.HealthResponse_Group) {
	t.lacks, t.checkedAt, t.obsolete = a.Lacks, h.env.Clock.Now(), a.Over
	t.voterCount, t.importing = cmp.Or(int(a.Voters), len(t.status.Voters)), a.Importing // an answer that reports a fault may not count them
	if leader, err := id.NodeFromBytes(a.Leader); err == nil {
		t.leader = leader
	} else if a.Index > 0 {
		t.leader = node // it is to be asked again
	}
	if t.goal == 0 {
		t.goal = a.Index
	}
	if g := h.registry.replica(t.key); g != nil && t.lacks == "" {
		if st := g.SharedStatus(); st.Applied < t.goal {
			t.lacks = fmt.Sprintf("replica %d here has %d log entries still to apply", st.Replica, t.goal-st.Applied)
		}
	}
}
