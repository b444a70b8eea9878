package gossip

import (
	"errors"
	"net/netip"
	"strings"
	"testing"
	"time"

	"github.com/copycat-replication/copycat/id"
)

func TestBallot(t *testing.T) {
	t.Parallel()
	a, b, c, d := testNode(1), testNode(2), testNode(3), testNode(4)
	fresh := func(n int) peer { return peer{node: testNode(n), stance: stance{expect: 3, phase: phaseReady}} }
	toA := parsePromise(a.String() + "@a") // as earlier releases have stored it
	proposed := promise{charter: charter{cluster: testCluster(9), voters: [3]id.Node{b, c, d}}}
	type answers = map[string]peer
	for name, tc := range map[string]struct {
		ballot
		next    promise
		waiting string
		err     error
	}{
		"the list names only the others": {
			ballot: ballot{self: b, answers: answers{"c": fresh(3), "d": fresh(4)}}, next: proposed, waiting: "c to agree"},
		"a silent peer may be a member": {
			ballot: ballot{self: a, silent: []string{"d"}, answers: answers{"a": fresh(1), "b": fresh(2), "c": fresh(3)}}, waiting: "d"},
		"one node under two names counts once": {
			ballot: ballot{self: a, answers: answers{"a": fresh(1), "b": fresh(2), "c": fresh(2)}}, waiting: "1 more"},
		"a non-voting node does not count": {
			ballot: ballot{self: a, answers: answers{"a": fresh(1), "b": fresh(2), "c": {node: c, stance: stance{nonVoting: true}}}}, waiting: "1 more"},
		"a node that expects nothing": {
			ballot: ballot{self: a, answers: answers{"a": fresh(1), "b": fresh(2), "c": {node: c}}}, waiting: "c, which expects 0"},
		"an unlisted voter waits": {
			ballot: ballot{self: a, answers: answers{"b": fresh(2), "c": fresh(3), "d": fresh(4)}}, waiting: "the voting nodes"},
		"too many voters": {
			ballot: ballot{self: a, answers: answers{"a": fresh(1), "b": fresh(2), "c": fresh(3), "d": fresh(4)}}, err: ErrConfig},
		"a promised founder that has left the list still binds": {
			ballot: ballot{self: b, promise: toA, answers: answers{"c": fresh(3), "d": fresh(4)}}, next: toA, waiting: "may have founded"},
		"a wiped founder does not": {
			ballot: ballot{self: b, promise: toA, answers: answers{"a": fresh(4), "c": fresh(3)}}, next: proposed, waiting: "a to agree"},
		"nor does one that answers without a cluster": {
			ballot: ballot{self: b, promise: toA, answers: answers{"moved": fresh(1), "c": fresh(3)}}, next: toA, waiting: "moved to found it"},
		"a listed voter counts once": {
			ballot: ballot{self: b, answers: answers{"a": fresh(1), "b": fresh(2)}}, waiting: "1 more"},
		"this node does not vote": {
			ballot: ballot{self: d, stance: stance{nonVoting: true}, answers: answers{"a": fresh(1), "b": fresh(2)}}, waiting: "1 more"},
		"a promise to itself does not bind": {
			ballot: ballot{self: b, promise: promise{founder: b}, answers: answers{"c": fresh(3), "d": fresh(4)}}, next: proposed, waiting: "c to agree"},
		"a peer that knows no charters is never ready": {
			ballot: ballot{self: a, answers: answers{"b": fresh(2), "c": {node: c, stance: stance{expect: 3}}}}, waiting: "c to rule out"},
		"a peer still listens": {
			ballot: ballot{self: a, answers: answers{"b": fresh(2), "c": {node: c, stance: stance{expect: 3, phase: phaseListening}}}}, waiting: "c to rule out"},
		"this node still listens": {
			ballot: ballot{self: a, stance: stance{phase: phaseListening}, answers: answers{"b": fresh(2), "c": fresh(3)}}, waiting: listening},
	} {
		tc.expect, tc.fresh = 3, testCluster(9)
		next, waiting, err := tc.decide()
		if next != tc.next || !strings.Contains(waiting, tc.waiting) || (waiting == "") != (tc.waiting == "") || !errors.Is(err, tc.err) {
			t.Errorf("%s: promise %v, waiting for %q, error %v", name, next, waiting, err)
		}
	}
}

func TestWhomANodeWithoutExpectWaitsFor(t *testing.T) {
	t.Parallel()
	for name, tc := range map[string]struct {
		peer           stance
		patient, waits bool
	}{
		"a peer with Bootstrap":  {stance{alone: true}, false, true},
		"a founder":              {stance{expect: 3}, true, true},
		"a founder, for so long": {stance{expect: 3}, false, false},
		"a node like itself":     {stance{}, true, false},
	} {
		b := ballot{patient: tc.patient, answers: map[string]peer{"a": {stance: tc.peer}}}
		if _, waiting, err := b.decide(); (waiting != "") != tc.waits || errors.Is(err, ErrNoCluster) == tc.waits {
			t.Errorf("%s: waiting for %q, error %v", name, waiting, err)
		}
	}
}

func TestMembersAmongAPeersReplies(t *testing.T) {
	t.Parallel()
	empty := reply{address: testAddress(1), peer: peer{node: testNode(1)}}
	for name, tc := range map[string]struct {
		second         reply
		member         bool
		silent, voters int
	}{
		"an empty node":      {reply{peer: peer{node: testNode(2)}}, false, 0, 2},
		"a member":           {reply{peer: peer{node: testNode(2), cluster: testCluster(1)}}, true, 0, 1},
		"a member, a client": {reply{err: errOnlyClient}, false, 1, 1},
	} {
		b := ballot{answers: map[string]peer{}}
		tc.second.address = testAddress(2)
		if b.add("name", []reply{empty, tc.second}); b.member != tc.member || len(b.silent) != tc.silent || len(b.answers) != tc.voters {
			t.Errorf("%s: got %+v", name, b)
		}
	}
}

func TestWhichCallsObject(t *testing.T) {
	t.Parallel()
	for name, tc := range map[string]struct {
		call
		isListed, want bool
	}{
		"a listed peer":             {call{listed: true, missing: 1}, true, true},
		"it misses all founders":    {call{missing: 3}, false, true},
		"it does not say how many":  {call{}, false, true},
		"it misses too few":         {call{missing: 2}, false, false},
		"an earlier call says more": {call{missing: 3}, true, false},
	} {
		if got := tc.objects(3, tc.isListed); got != tc.want {
			t.Errorf("%s: got %t", name, got)
		}
	}
}

func TestOnlyOneMachineListensBriefly(t *testing.T) {
	t.Parallel()
	const local, remote, alias, brief, long = "127.0.0.1:1", "192.0.2.1:1", "[100::1]:1", 5 * time.Second, 20 * time.Second
	for name, tc := range map[string]struct {
		self, bind, peers string
		want              time.Duration
	}{
		"all on loopback":       {local, "", local + " 127.0.0.2:1 [::1]:2", brief},
		"a name on loopback":    {alias, "", alias + " 127.0.0.2:1", brief},
		"alone on loopback":     {local, "", "", brief},
		"alone, under a name":   {alias, "127.0.0.1", alias, brief},
		"alone in a network":    {remote, "0.0.0.0", remote, long},
		"one peer is elsewhere": {local, "127.0.0.1", "127.0.0.2:1 " + remote, long},
		"a failed lookup":       {local, "127.0.0.1", "127.0.0.2:1 ?", long},
	} {
		var replies []reply
		for text := range strings.FieldsSeq(tc.peers) {
			address, err := netip.ParseAddrPort(text)
			replies = append(replies, reply{address: address, err: err})
		}
		if got := new(objection).lasts(LAN.timing(), areOnLoopback(replies, netip.MustParseAddrPort(tc.self), tc.bind)); got != tc.want {
			t.Errorf("%s: it listens for %v, want %v", name, got, tc.want)
		}
	}
	for _, p := range []Profile{LAN, WAN, Local} {
		if got := (&objection{member: testNode(1)}).lasts(p.timing(), true); got < 2*p.timing().rejoin || got < p.timing().listen {
			t.Errorf("%v: a call holds for only %v", p, got)
		}
	}
}
