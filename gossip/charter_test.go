package gossip

import (
	"errors"
	"fmt"
	"net/netip"
	"strings"
	"testing"

	"github.com/copycat-replication/copycat/id"
)

func TestCharters(t *testing.T) {
	t.Parallel()
	of := func(cluster int, voters ...int) charter {
		c := charter{cluster: testCluster(cluster)}
		for i, n := range voters {
			c.voters[i] = testNode(n)
		}
		return c
	}
	var none charter
	first := of(1, 1, 2, 3)
	type held = map[int]charter
	for name, tc := range map[string]struct {
		self    int
		held    held // by all voters
		next    charter
		waiting string
	}{
		"the lowest ID proposes":                   {1, held{1: none, 2: none, 3: none, 4: none}, of(9, 1, 2, 3), "n2 to agree"},
		"the others wait for it":                   {2, held{1: none, 2: none, 3: none}, none, "n1 to found it"},
		"they adopt its charter":                   {2, held{1: first, 2: none, 3: none}, first, "n1 to found it"},
		"the founder needs all":                    {1, held{1: first, 2: first, 3: none}, first, "n3 to agree"},
		"and then founds":                          {1, held{1: first, 2: first, 3: first}, first, ""},
		"a vanished founder's charter is finished": {2, held{2: first, 3: first, 4: first}, first, ""},
		"also by a newcomer with a lower ID":       {1, held{1: none, 3: of(1, 2, 3, 4), 4: of(1, 2, 3, 4)}, of(1, 2, 3, 4), "n3 to found it"},
		"the most holders win":                     {2, held{2: of(2, 2, 3, 4), 3: first, 4: first}, first, ""},
		"one without a majority is void":           {3, held{3: first, 4: none, 5: none}, of(9, 3, 4, 5), "n4 to agree"},
		"two nodes have one first voter":           {2, held{2: of(1, 1), 3: none}, of(9, 2), "n3 to agree"},
	} {
		b := ballot{self: testNode(tc.self), fresh: testCluster(9), promise: promise{charter: tc.held[tc.self]}, answers: map[string]peer{}}
		for n, c := range tc.held {
			b.answers[fmt.Sprint("n", n)] = peer{node: testNode(n), stance: stance{expect: len(tc.held), phase: phaseReady, charter: c}}
		}
		b.stance = b.answers[fmt.Sprint("n", tc.self)].stance
		next, waiting, err := b.decide()
		if next.charter != tc.next || !strings.Contains(waiting, tc.waiting) || (waiting == "") != (tc.waiting == "") || err != nil {
			t.Errorf("%s: %v, waiting for %q, error %v", name, next, waiting, err)
		}
		if stored := parsePromise(next.charter.String()); stored != next {
			t.Errorf("%s: %v is stored as %v", name, next, stored)
		}
	}
}

func TestNodesAreCountedNotAddresses(t *testing.T) {
	t.Parallel()
	// Each word is an IP version and the node that answers there, or "-".
	for addresses, want := range map[string]bool{
		"4a 6-": true, "4a 4- 6-": true, "4a 4b 4c 6- 6- 6-": true, "4- 4- 6a 6b": true, "4a 4b 6a 6b": true,
		"4-": false, "4- 6-": false, "4a 4b 4c 4-": false, "4a 4b 6- 6- 6-": false, "4a 4b 4- 6- 6- 6-": false,
	} {
		var replies []reply
		for i, word := range strings.Fields(addresses) {
			r := reply{address: netip.AddrPortFrom(netip.IPv6Loopback(), uint16(i)), peer: peer{node: id.Node{word[1]}}}
			if word[0] == '4' {
				r.address = testAddress(i + 1)
			}
			if word[1] == '-' {
				r.err = errors.New("no answer")
			}
			replies = append(replies, r)
		}
		b := ballot{answers: map[string]peer{}}
		if b.add("name", replies); (len(b.silent) == 0) != want {
			t.Errorf("%s: waiting for %v", addresses, b.silent)
		}
	}
}
