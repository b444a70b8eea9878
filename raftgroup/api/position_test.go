package api

import (
	"bytes"
	"errors"
	"testing"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/raftgroup/internal/position"
)

func TestPositionOrderAndEncoding(t *testing.T) {
	t.Parallel()
	at := func(recovery uint32, index uint64, call uint32) Position {
		group := id.Group{Structure: id.Structure{2}, Incarnation: id.Incarnation{Birth: 3, Recovery: recovery}}
		return Position(position.New(position.Parts{Cluster: id.Cluster{1}, Group: group, Index: index, Call: call, Time: 4}))
	}
	inside := func(call, change, event uint32) Position {
		parts := position.PartsOf(at(0, 5, call))
		parts.Change, parts.Event = change, event
		return Position(position.New(parts))
	}
	ordered := []Position{
		{}, inside(position.CallTimer, 0, 1), at(0, 5, position.CallTimer), at(0, 5, position.CallFirstSession),
		inside(position.CallLast, 1, 1), inside(position.CallLast, 1, 2), inside(position.CallLast, 1, 0), inside(position.CallLast, 2, 0),
		inside(position.CallLast, 0, 1), at(0, 5, position.CallLast), at(0, 6, position.CallTimer), at(1, 2, position.CallLast),
	}
	const released = "AQEAAAAAAAAAAAAAAAAAAAACAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAMAAAAAAAAAAAAAAAX_____AAAAAAAAAATC9Kl1"
	if text, _ := at(0, 5, position.CallLast).MarshalText(); string(text) != released {
		t.Errorf("a whole call is encoded as %s, which older nodes may not read", text)
	}
	for i, p := range ordered {
		if i > 0 && (p.Compare(ordered[i-1]) != 1 || ordered[i-1].Compare(p) != -1) {
			t.Errorf("%s is not after %s", p, ordered[i-1])
		}
		got := at(9, 9, 9)
		text, _ := p.MarshalText()
		if err := got.UnmarshalText(text); err != nil || got != p {
			t.Errorf("%s came back as %s, %v", p, got, err)
		}
		data, _ := p.MarshalBinary()
		for n := range data {
			flipped := bytes.Clone(data)
			flipped[n] ^= 1
			for _, bad := range [][]byte{flipped, data[:max(n, 1)]} {
				if err := got.UnmarshalBinary(bad); !errors.Is(err, ErrMalformedPosition) || got != p {
					t.Errorf("%x gives %s, %v", bad, got, err)
				}
			}
		}
	}
}
