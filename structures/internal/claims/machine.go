// Package claims is the replicated list behind locks, elections and groups. Each claim belongs to a session
// and ends with it. Claims keep the order in which they were committed: the first one holds a lock or
// leads an election, and all of them together form a group.
package claims

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"slices"

	"github.com/google/btree"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/structures"
	"github.com/copycat-replication/copycat/structures/internal/base"
	"github.com/copycat-replication/copycat/structures/internal/changes"
	"github.com/copycat-replication/copycat/structures/internal/claimspb"
	"github.com/copycat-replication/copycat/structures/internal/lease"
)

// Refusals of a new claim.
var (
	ErrLocked    = errors.New("already locked")
	ErrNameTaken = errors.New("member name is taken")
)

// Claim is an immutable element of the list. The zero Claim stands for none.
type Claim struct {
	Token uint64 // the number of the command that added it
	ID    lease.ID
	Name  string // unique unless empty
	Value []byte
}

func (c Claim) digest() base.Digest {
	return base.Hash(c.Name, c.Value, c.Token, c.ID.Session, c.ID.Serial)
}

// Event reports that a claim was added, updated or removed.
type Event struct {
	Claim   Claim
	Removed bool
	Head    Claim // the first claim afterwards
}

type result struct {
	token uint64
	err   error
}

// state is the replicated part of a machine.
type state struct {
	revision uint64 // counts events
	byToken  *btree.BTreeG[Claim]
	byID     *btree.BTreeG[Claim]
	names    map[string]bool
	sum      base.Digest
}

func newState() state {
	const degree = 16
	return state{
		byToken: btree.NewG(degree, func(a, b Claim) bool { return a.Token < b.Token }),
		byID:    btree.NewG(degree, func(a, b Claim) bool { return a.ID.Less(b.ID) }),
		names:   make(map[string]bool),
	}
}

func (s *state) store(c Claim) {
	if old, replaced := s.byToken.ReplaceOrInsert(c); replaced {
		s.sum -= old.digest()
	}
	s.byID.ReplaceOrInsert(c)
	if c.Name != "" {
		s.names[c.Name] = true
	}
	s.sum += c.digest()
}

func (s *state) find(id lease.ID) (Claim, bool) { return s.byID.Get(Claim{ID: id}) }

func (s *state) head() Claim {
	c, _ := s.byToken.Min()
	return c
}

func (s *state) first(limit int) (claims []Claim) {
	s.byToken.Ascend(func(c Claim) bool {
		claims = append(claims, c)
		return len(claims) < limit
	})
	return claims
}

type machine struct {
	state
	events  *changes.Stream[Event]
	waiters waiters
}

func newMachine() *machine { return &machine{state: newState(), events: changes.NewStream[Event]()} }

func (m *machine) Apply(c copycat.Commit, data []byte) result {
	var cmd claimspb.Command
	if cmd.Unmarshal(data) != nil || len(cmd.Name) > structures.MaxKeyBytes || len(cmd.Value) > structures.MaxValueBytes {
		return result{err: structures.ErrInvalid}
	}
	id := lease.ID{Session: cmd.Session, Serial: cmd.Serial}
	claim, exists := m.find(id)
	switch cmd.Op {
	case claimspb.Command_ADD, claimspb.Command_ADD_IF_EMPTY:
		if exists {
			return result{err: structures.ErrInvalid}
		}
		return m.add(c, Claim{c.First, id, string(cmd.Name), cmd.Value}, cmd.Op == claimspb.Command_ADD_IF_EMPTY)
	case claimspb.Command_UPDATE:
		if !exists {
			return result{err: structures.ErrSessionLost}
		}
		claim.Value = cmd.Value
		m.store(claim)
		m.announce(c, Event{Claim: claim})
	case claimspb.Command_REMOVE:
		if !exists {
			return result{err: structures.ErrSessionLost}
		}
		m.remove(c, claim)
	default:
		return result{err: structures.ErrInvalid}
	}
	return result{}
}

func (m *machine) add(c copycat.Commit, claim Claim, ifEmpty bool) result {
	switch {
	case !claim.ID.Grantable(c):
		return result{err: structures.ErrSessionLost}
	case ifEmpty && m.byToken.Len() > 0:
		return result{err: ErrLocked}
	case m.names[claim.Name]:
		return result{err: fmt.Errorf("%w: %q", ErrNameTaken, claim.Name)}
	case m.byToken.Len() >= structures.MaxLeases:
		return result{err: fmt.Errorf("%w: %d participants", structures.ErrFull, structures.MaxLeases)}
	}
	m.store(claim)
	m.announce(c, Event{Claim: claim})
	return result{token: claim.Token}
}

func (m *machine) remove(c copycat.Commit, claim Claim) {
	m.byToken.Delete(claim)
	m.byID.Delete(claim)
	delete(m.names, claim.Name)
	m.sum -= claim.digest()
	m.announce(c, Event{Claim: claim, Removed: true})
}

func (m *machine) announce(c copycat.Commit, e Event) {
	m.revision++
	e.Head = m.head()
	m.events.Publish(c, m.revision, e)
	m.waiters.wake(e.Head.ID)
}

func (m *machine) OnSession(c copycat.Commit, change copycat.SessionChange) {
	if change == copycat.SessionOpened {
		return
	}
	var ended []Claim
	m.byID.AscendGreaterOrEqual(Claim{ID: lease.ID{Session: uint64(c.Session)}}, func(claim Claim) bool {
		if claim.ID.Session != uint64(c.Session) {
			return false
		}
		ended = append(ended, claim)
		return true
	})
	// Newest first, so that no claim of the ended session becomes the head on the way.
	slices.SortFunc(ended, func(a, b Claim) int { return cmp.Compare(b.Token, a.Token) })
	for _, claim := range ended {
		m.remove(c, claim)
	}
}

func (m *machine) Digest() base.Digest { return m.sum + base.Hash("", nil, m.revision) }

func (m *machine) Capture() func(*base.Writer) error {
	header, claims := claimspb.Header{Revision: m.revision}, m.byToken.Clone()
	return func(w *base.Writer) error {
		err := w.Write(&header)
		if err != nil {
			return err
		}
		claims.Ascend(func(c Claim) bool {
			err = w.Write(&claimspb.Claim{Token: c.Token, Session: c.ID.Session, Serial: c.ID.Serial, Name: []byte(c.Name), Value: c.Value})
			return err == nil
		})
		return err
	}
}

func (m *machine) Restore(r *base.Reader) (func(), error) {
	var header claimspb.Header
	if err := r.Read(&header); err != nil {
		return nil, err
	}
	s := newState()
	s.revision = header.Revision
	for {
		var c claimspb.Claim
		if err := r.Read(&c); errors.Is(err, io.EOF) {
			break
		} else if err != nil {
			return nil, err
		}
		s.store(Claim{c.Token, lease.ID{Session: c.Session, Serial: c.Serial}, string(c.Name), c.Value})
	}
	return func() {
		m.state = s
		m.waiters.wake(s.head().ID)
	}, nil
}
