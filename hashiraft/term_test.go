package hashiraft

import (
	"bytes"
	"errors"
	"io"
	"strings"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/copycat-replication/copycat"
)

func TestClaimsAndResignations(t *testing.T) {
	a, b := candidate{"a", "host-a:80"}, candidate{"b", ""}
	ledByA := term{number: 5, session: 1, leader: a}
	for name, c := range map[string]struct {
		before  term
		change  []byte
		session copycat.SessionID
		after   term
	}{
		"the first claim":           {term{}, a.claim(), 1, term{9, 1, a}},
		"a claim after a term":      {ledByA.ended(), b.claim(), 2, term{9, 2, b}},
		"a claim during a term":     {ledByA, b.claim(), 2, ledByA},
		"the leader claims again":   {ledByA, a.claim(), 1, ledByA},
		"a truncated claim":         {term{}, a.claim()[:len(claimMark)+2], 1, term{}},
		"the leader resigns":        {ledByA, resignation, 1, term{number: 5}},
		"another session's attempt": {ledByA, resignation, 2, ledByA},
	} {
		if after, ok := c.before.after(c.change, c.session, 9); !ok || after != c.after || decodeChange(c.change) != nil {
			t.Errorf("%s: %+v, %t, want %+v and no command", name, after, ok, c.after)
		}
	}
	for _, log := range []raft.Log{{Data: a.claim()}, {Extensions: a.claim()}, {Data: resignation}} {
		if _, ok := (term{}).after(encodeChange(log), 1, 9); ok {
			t.Errorf("the command %+v counts as a claim or a resignation", log)
		}
	}
}

func TestHeaderHasVersion2OnlyAfterAClaim(t *testing.T) {
	longest := candidate{raft.ServerID(strings.Repeat("i", maxNameBytes)), raft.ServerAddress(strings.Repeat("a", maxNameBytes))}
	for _, c := range []struct {
		latest  term
		version byte
	}{{term{}, 1}, {term{7, 3, longest}, 2}, {term{number: 7}, 2}} {
		h := header{Offset: 1, Term: 2, Applied: 3, latest: c.latest}
		data := h.encode()
		from := bytes.NewReader(append(data, "state"...))
		if got, err := readHeader(from); err != nil || got != h || from.Len() != len("state") || data[len(magic)] != c.version {
			t.Errorf("version %d: read %+v, %v, want version %d of %+v", data[len(magic)], got, err, c.version, h)
		}
		if _, err := readHeader(bytes.NewReader(data[:len(data)-1])); !errors.Is(err, io.ErrUnexpectedEOF) {
			t.Errorf("a truncated header of version %d: %v", c.version, err)
		}
	}
}

// A machine without an FSM shows that no claim reaches one.
func TestTermEndsWithItsSessionOrItsHistory(t *testing.T) {
	m := &machine{header: header{Offset: 100, Term: 7, Applied: 100}}
	expect := func(number uint64, session copycat.SessionID) {
		t.Helper()
		if got := m.terms.get(); got.number != number || got.session != session || m.applied.Load() != 100 || m.used {
			t.Fatalf("term %+v at index %d, want %d of session %d", got, m.applied.Load(), number, session)
		}
	}
	claim := [][]byte{candidate{id: "a"}.claim()}
	m.ApplyCommit(copycat.Commit{First: 1, Session: 3}, claim)
	expect(8, 3) // after the imported term
	m.OnSession(copycat.Commit{Session: 4}, copycat.SessionExpired)
	expect(8, 3)
	m.OnSession(copycat.Commit{Session: 3}, copycat.SessionExpired)
	expect(8, 0)
	m.ApplyCommit(copycat.Commit{First: 20, Session: 5}, claim)
	expect(20, 5)
	restored := copycat.Commit{First: 21, Session: 6, Epoch: copycat.Epoch{Floor: 1000, First: 21}}
	m.OnEpoch(restored)
	m.ApplyCommit(restored, claim)
	expect(1000, 6)
}
