package rebalance

import (
	"errors"
	"log/slog"
	"slices"
	"strings"
	"testing"
	"time"

	"go.etcd.io/raft/v3/tracker"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/raftgroup/api"
	"github.com/copycat-replication/copycat/raftgroup/internal/fixture"
	"github.com/copycat-replication/copycat/raftgroup/internal/grouplog"
	"github.com/copycat-replication/copycat/raftgroup/internal/hostenv"
)

// upFor probes a cluster whose nodes have all been up for a time.
type upFor struct {
	idleNode
	uptime time.Duration
}

func (p upFor) Uptime(id.Node) time.Duration { return p.uptime }

// listedGroup is the view of a leader in data center a, whose list wants the vote in d to move to node 4 in b.
func listedGroup(uptime time.Duration) View {
	members := map[id.Replica]id.Node{1: fixture.NodeN(1), 2: fixture.NodeN(2), 3: fixture.NodeN(3)}
	v := View{
		Now: fixture.T0, Probes: upFor{uptime: uptime}, Self: 1, Log: slog.New(slog.DiscardHandler),
		Config: new(hostenv.WithDefaults(hostenv.Config{Directory: fixture.Alone{}, Node: members[1], ReplaceAfter: time.Minute})),
		State:  grouplog.NewState(id.Group{}, members, grouplog.Options{VoterDataCenters: []string{"a", "b", "c", "d"}}),
		Nodes: []api.Node{
			{ID: members[1], DataCenter: "a"}, {ID: members[2], DataCenter: "c"}, {ID: members[3], DataCenter: "d"}, {ID: fixture.NodeN(4), DataCenter: "b"},
		},
	}
	for r := id.Replica(1); r <= 3; r++ {
		v.Progress = append(v.Progress, Progress{Replica: r, State: tracker.StateReplicate, Active: true, HasLog: true, Current: true})
	}
	return v
}

func asksNode4(actions []Action) bool {
	return slices.Contains(actions, Action(AskToHost{Node: fixture.NodeN(4)}))
}

// The wait belongs to the data center, so neither a changed list nor a new leader begins it again.
func TestOnlyADataCenterThatHasJustReturnedWaits(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		replaceAfter, uptime time.Duration
		asks                 bool
	}{
		"it has just returned":        {time.Minute, time.Minute - time.Second, false},
		"it is up for ReplaceAfter":   {time.Minute, time.Minute, true},
		"a long ReplaceAfter":         {time.Hour, maxMoveWait - time.Second, false},
		"the limit of the wait is up": {time.Hour, maxMoveWait, true},
	} {
		b, v := new(Rebalancer), listedGroup(c.uptime)
		v.Config.ReplaceAfter = c.replaceAfter
		if asks := asksNode4(b.Tick(v)); asks != c.asks || b.CanRest(v) {
			t.Errorf("%s: asks %t at its first look, may quiesce %t: %s", name, asks, b.CanRest(v), b.Waits())
		}
	}
}

// The leader in a would follow the writers to c. While a vote waits it must not, because the voter there may be the one to move.
func TestLeaderStaysWhileAVoteWaits(t *testing.T) {
	t.Parallel()
	for list, moves := range map[string]bool{"abcd": false, "acdb": true} {
		b, v := new(Rebalancer), listedGroup(0)
		v.State.Options.VoterDataCenters = strings.Split(list, "")
		v.Centers = make(map[id.Node]string)
		for _, n := range v.Nodes {
			v.Centers[n.ID] = n.DataCenter
		}
		var actions []Action
		for range 2 * originLooks {
			v.Now = v.Now.Add(time.Second)
			b.origins.count(fixture.NodeN(2), 1)
			actions = append(actions, b.Tick(v)...)
		}
		isTransfer := func(a Action) bool { _, is := a.(TransferLeadership); return is }
		if slices.ContainsFunc(actions, isTransfer) != moves {
			t.Errorf("with the list %s, the leader's actions are %v", list, actions)
		}
	}
}

var errFull = errors.New("disk full")

// refuseUntilQuiesced has node 4 refuse its replica until the group may quiesce.
func refuseUntilQuiesced(t *testing.T, b *Rebalancer, v *View) {
	t.Helper()
	for end := v.Now.Add(avoidTime); v.Now.Before(end); v.Now = v.Now.Add(time.Second) {
		if asksNode4(b.Tick(*v)) {
			b.OnPlacementAnswer(v.Now, fixture.NodeN(4), errFull)
		}
		if b.CanRest(*v) {
			return
		}
	}
	t.Fatalf("the group stays active: %s", b.Waits())
}

func TestQuiescedLeaderAsksARefusingNodeAgain(t *testing.T) {
	t.Parallel()
	for name, consent := range map[string]error{"it agrees": nil, "it is only busy": api.ErrBusy} {
		b, v := new(Rebalancer), listedGroup(time.Hour)
		refuseUntilQuiesced(t, b, &v)
		if !strings.Contains(b.Waits(), "data center b") || !strings.Contains(b.Waits(), errFull.Error()) {
			t.Errorf("the status does not name the refusal: %s", b.Waits())
		}
		for _, answer := range []error{errFull, errFull, consent} {
			v.Now = b.NextRetry(v.Now)
			if !asksNode4(b.RetryPlacements(v)) || !b.CanRest(v) {
				t.Fatalf("%s: at %v the node is not asked, or the group wakes for that", name, v.Now)
			}
			b.OnPlacementAnswer(v.Now, fixture.NodeN(4), answer)
			if stays := b.CanRest(v); stays != errors.Is(answer, errFull) {
				t.Fatalf("%s: after the answer %v, the group stays quiesced: %t", name, answer, stays)
			}
		}
		if !asksNode4(b.Tick(v)) {
			t.Errorf("%s: the move does not go on: %s", name, b.Waits())
		}
	}
}

func TestRefusingNodeIsNotAskedOnceItIsUnwanted(t *testing.T) {
	t.Parallel()
	b, v := new(Rebalancer), listedGroup(time.Hour)
	refuseUntilQuiesced(t, b, &v)
	v.State.Options.VoterDataCenters = nil
	v.Now = b.NextRetry(v.Now)
	if actions := b.RetryPlacements(v); len(actions) > 0 || !b.NextRetry(v.Now).IsZero() {
		t.Errorf("actions %v, next retry at %v", actions, b.NextRetry(v.Now))
	}
}

// No alarm marks the end of a crash loop, also if the node has refused a replica before.
func TestCrashLoopKeepsTheGroupActive(t *testing.T) {
	t.Parallel()
	b, v := new(Rebalancer), listedGroup(time.Hour)
	refuseUntilQuiesced(t, b, &v)
	b.crashLoops = crashLoops{{node: fixture.NodeN(4), returns: maxReturns}}
	if b.CanRest(v) {
		t.Error("the group quiesces")
	}
}
