package gossip

import (
	"errors"
	"strings"
	"testing"
)

func TestBallot(t *testing.T) {
	t.Parallel()
	a, b, c, d := testNode(1), testNode(2), testNode(3), testNode(4)
	fresh := func(n, founder int) peer {
		p := peer{node: testNode(n), stance: stance{expect: 3}}
		if founder > 0 {
			p.founder = testNode(founder)
		}
		return p
	}
	type answers = map[string]peer
	for name, tc := range map[string]struct {
		ballot
		next    promise
		waiting string
		err     error
	}{
		"the lowest ID gets the promise": {
			ballot: ballot{self: b, answers: answers{"a": fresh(1, 0), "b": fresh(2, 0), "c": fresh(3, 0)}}, next: promise{founder: a, address: "a"}},
		"the list names only the others": {
			ballot: ballot{self: b, answers: answers{"a": fresh(1, 0), "c": fresh(3, 0)}}, next: promise{founder: a, address: "a"}},
		"the founder needs every promise": {
			ballot: ballot{self: a, promise: promise{founder: a, address: "a"}, answers: answers{"a": fresh(1, 1), "b": fresh(2, 1), "c": fresh(3, 0)}},
			next:   promise{founder: a, address: "a"}, waiting: "c to agree"},
		"the founder has every promise": {
			ballot: ballot{self: a, promise: promise{founder: a, address: "a"}, answers: answers{"a": fresh(1, 1), "b": fresh(2, 1), "c": fresh(3, 1)}}, next: promise{founder: a, address: "a"}},
		"a silent peer may be a member": {
			ballot: ballot{self: a, silent: []string{"d"}, answers: answers{"a": fresh(1, 0), "b": fresh(2, 0), "c": fresh(3, 0)}}, waiting: "d"},
		"one node under two names counts once": {
			ballot: ballot{self: a, answers: answers{"a": fresh(1, 0), "b": fresh(2, 0), "c": fresh(2, 0)}}, waiting: "1 more"},
		"a non-voting node does not count": {
			ballot: ballot{self: a, answers: answers{"a": fresh(1, 0), "b": fresh(2, 0), "c": {node: c, stance: stance{nonVoting: true}}}}, waiting: "1 more"},
		"a released node expects nothing": {
			ballot: ballot{self: a, answers: answers{"a": fresh(1, 0), "b": fresh(2, 0), "c": {node: c}}}, waiting: "c, which expects 0"},
		"an unlisted voter waits": {
			ballot: ballot{self: a, answers: answers{"b": fresh(2, 0), "c": fresh(3, 0), "d": fresh(4, 0)}}, waiting: "the voting nodes"},
		"too many voters": {
			ballot: ballot{self: a, answers: answers{"a": fresh(1, 0), "b": fresh(2, 0), "c": fresh(3, 0), "d": fresh(4, 0)}}, err: ErrConfig},
		"a founder that has left the list still binds": {
			ballot: ballot{self: b, promise: promise{founder: a, address: "a"}, answers: answers{"b": fresh(2, 1), "c": fresh(3, 1), "d": fresh(4, 0)}},
			next:   promise{founder: a, address: "a"}, waiting: "may have founded"},
		"a wiped founder does not": {
			ballot: ballot{self: c, promise: promise{founder: a, address: "a"}, answers: answers{"a": fresh(4, 0), "b": fresh(2, 1), "c": fresh(3, 1)}}, next: promise{founder: b, address: "b"}},
		"nor does one that has chosen another": {
			ballot: ballot{self: d, promise: promise{founder: b, address: "b"}, answers: answers{"a": fresh(1, 0), "b": fresh(2, 1), "d": fresh(4, 2)}}, next: promise{founder: a, address: "a"}},
	} {
		tc.expect = 3
		next, waiting, err := tc.decide()
		if next != tc.next || !strings.Contains(waiting, tc.waiting) || (waiting == "") != (tc.waiting == "") || !errors.Is(err, tc.err) {
			t.Errorf("%s: promise %v, waiting for %q, error %v", name, next, waiting, err)
		}
		if stored := parsePromise(next.String()); stored != next {
			t.Errorf("%s: %v is stored as %v", name, next, stored)
		}
	}
}
