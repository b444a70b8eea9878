package catalog

import (
	"bytes"
	"errors"
	"fmt"
	"math"

	"github.com/google/btree"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/raftgroup/api"
)

// maxAbandoned bounds the abandoned tokens that the machine remembers. What is
// forgotten is not forgiven: see Machine.horizon.
const maxAbandoned = 10_000

// Outcome is what a command came to.
type Outcome uint8

const (
	// Malformed: the command makes no sense, and changed nothing.
	Malformed Outcome = iota
	// Created: the record names the token that was asked about; its replicas
	// are to be started. Whether it was this command that made the record or
	// an earlier copy of it does not matter.
	Created
	// Exists: another birth's record has the ID. The token that asked can
	// never succeed any more.
	Exists
	// Abandoned: the token has no record and can never get one.
	Abandoned
	// Stale: the command's basis is older than what the machine remembers.
	// The token can never succeed; a new one may.
	Stale
	// Deleted: the incarnation is deleted, by this command or before. Of a
	// create: the ID was deleted, and this is none that was asked to follow.
	Deleted
	// Unknown: there is no such incarnation.
	Unknown
	// Updated: the hint was taken, or a newer one is known; or the command had
	// nothing to ask for.
	Updated
)

var outcomeNames = [...]string{"malformed", "created", "exists", "abandoned", "stale", "deleted", "unknown", "updated"}

// String names the outcome in a word.
func (o Outcome) String() string {
	if int(o) < len(outcomeNames) {
		return outcomeNames[o]
	}
	return fmt.Sprintf("outcome %d", uint8(o))
}

// Result is what applying one command came to.
type Result struct {
	Nonce   Nonce
	Index   uint64 // of the command
	Outcome Outcome
	Record  Record // the ID's record after the command; zero if there is none
}

// Machine is the catalog's state: a pure function of the commands applied to
// it, the same on every node. It is not safe for concurrent use.
type Machine struct {
	index   uint64
	living  map[id.Structure]Record
	sorted  structureSet               // the keys of living
	deleted map[id.Structure]tombstone // for good, so of as few bytes as may be
	members *id.MemberSets             // of the records, whose maps nobody changes

	// A token that lost, was abandoned, or whose structure was deleted, must
	// never get a record: a copy of its Create may still be on its way. The
	// set is bounded, oldest out first, and that is wholly safe: a Create
	// carries as its basis an index that the catalog had reached before the
	// token was made, so it is older than the token's own abandonment. When a
	// token is forgotten, horizon moves to the index of its abandonment, and
	// a Create with a basis before the horizon is refused as Stale. A Create
	// that was refused without need costs its sender one more attempt.
	abandoned map[api.Token]struct{}
	order     []abandonment // oldest first
	bound     int           // of them
	horizon   uint64
}

// tombstone is the record of a structure that was deleted.
type tombstone struct {
	incarnation      id.Incarnation
	deleted, follows uint64
	leases           *api.Leases
}

type abandonment struct {
	token api.Token
	index uint64
}

// NewMachine returns the machine before the first command.
func NewMachine() *Machine {
	return &Machine{
		living: make(map[id.Structure]Record), deleted: make(map[id.Structure]tombstone), members: new(id.MemberSets),
		abandoned: make(map[api.Token]struct{}), bound: maxAbandoned,
		sorted: btree.NewG(16, func(a, b id.Structure) bool { return bytes.Compare(a[:], b[:]) < 0 }),
	}
}

// Index is the number of commands applied so far.
func (m *Machine) Index() uint64 { return m.index }

// Record returns what the machine knows of a structure.
func (m *Machine) Record(s id.Structure) (Record, bool) {
	if r, ok := m.living[s]; ok {
		return r, true
	}
	t, ok := m.deleted[s]
	if !ok {
		return Record{}, false
	}
	return Record{Structure: s, Incarnation: t.incarnation, Deleted: t.deleted, Follows: t.follows, Leases: t.leases}, true
}

// put replaces the record of a structure.
func (m *Machine) put(r Record) {
	if r.Lives() {
		delete(m.deleted, r.Structure)
		m.living[r.Structure] = r
		m.sorted.ReplaceOrInsert(r.Structure)
		return
	}
	delete(m.living, r.Structure)
	m.sorted.Delete(r.Structure)
	m.deleted[r.Structure] = tombstone{incarnation: r.Incarnation, deleted: r.Deleted, follows: r.Follows, leases: r.Leases}
}

// Records is the number of structures, deleted ones included.
func (m *Machine) Records() int { return len(m.living) + len(m.deleted) }

// Apply applies the next command of the log. Whatever it is, it moves the
// index by one, also when it makes no sense. The only error is ErrNewerFormat:
// then nothing has changed, and nothing may be applied after it, since the
// newer nodes know what it means and this one does not.
func (m *Machine) Apply(command []byte) (Result, error) {
	cmd, nonce, err := decodeCommand(command)
	if errors.Is(err, ErrNewerFormat) {
		return Result{}, fmt.Errorf("catalog command %d: %w", m.index+1, err)
	}
	m.index++
	res := Result{Nonce: nonce, Index: m.index}
	if err != nil {
		return res, nil //nolint:nilerr // malformed alike for every replica: no effect
	}
	switch cmd := cmd.(type) {
	case createCommand:
		res.Outcome = m.create(cmd)
	case abandonCommand:
		res.Outcome = m.abandonToken(cmd)
	case deleteCommand:
		res.Outcome = m.delete(cmd)
	case updateCommand:
		res.Outcome = m.update(cmd)
	case advanceCommand:
		if end := uint64(math.MaxUint64 >> 1); m.index < end { // never back, and never over the end
			m.index += min(cmd.by, end-m.index)
		}
		// Which tokens were abandoned in the part of the log that was lost, nobody
		// knows any more: no create from before may succeed.
		m.horizon = m.index
		res.Index, res.Outcome = m.index, Updated
	case labelCommand:
		res.Outcome = m.label(cmd)
	case barrierCommand:
		res.Outcome = Updated
	}
	res.Record, _ = m.Record(cmd.about())
	return res, nil
}

func (m *Machine) create(c createCommand) Outcome {
	rec, ok := m.Record(c.structure)
	lives := ok && rec.Lives()
	_, dead := m.abandoned[c.token]
	switch {
	case lives && rec.Token == c.token:
		return Created
	case lives:
		m.abandon(c.token)
		return Exists
	case dead:
		return Abandoned
	case ok && c.strict && c.after != rec.Incarnation.Birth:
		m.abandon(c.token) // a late subscriber does not bring back what was deleted
		return Deleted
	case c.basis < m.horizon || c.basis >= m.index:
		return Stale
	}
	m.put(Record{
		Structure: c.structure, Incarnation: id.Incarnation{Birth: m.index},
		Token: c.token, Members: m.members.Share(c.members), Options: c.options, Follows: rec.Incarnation.Birth, // which is deleted, if there is one
		Leases: rec.Leases, BeganEmpty: c.empty,
	})
	return Created
}

func (m *Machine) abandonToken(c abandonCommand) Outcome {
	if rec, ok := m.Record(c.structure); ok && rec.Lives() && rec.Token == c.token {
		return Created
	}
	m.abandon(c.token)
	return Abandoned
}

func (m *Machine) delete(c deleteCommand) Outcome {
	rec, ok := m.Record(c.structure)
	switch {
	case !ok || rec.Incarnation.Birth < c.birth:
		return Unknown
	case rec.Incarnation.Birth > c.birth || !rec.Lives():
		return Deleted // before: births only grow, and an ID is free only after a deletion
	}
	if rec.Token != (api.Token{}) {
		m.abandon(rec.Token)
	}
	rec.Deleted, rec.Leases = m.index, c.leases
	m.put(rec)
	return Deleted
}

func (m *Machine) update(c updateCommand) Outcome {
	rec, ok := m.Record(c.structure)
	switch {
	case (!ok || rec.Incarnation.Birth < c.incarnation.Birth) && c.options != nil && c.incarnation.Birth <= m.index:
		// Born in a part of the log that was lost when the catalog was rebuilt.
		follows := rec.Follows
		if rec.Deleted != 0 {
			follows = rec.Incarnation.Birth
		}
		rec = Record{Structure: c.structure, Follows: follows}
	case !ok || rec.Incarnation.Birth < c.incarnation.Birth:
		return Unknown
	case rec.Incarnation.Birth > c.incarnation.Birth || !rec.Lives():
		return Deleted
	case c.incarnation.Recovery < rec.Incarnation.Recovery:
		return Updated
	case c.incarnation.Recovery == rec.Incarnation.Recovery && c.asOf <= rec.HintAsOf:
		return Updated
	}
	rec.Incarnation, rec.Hint, rec.HintAsOf = c.incarnation, m.members.Share(c.members), c.asOf
	if c.options != nil {
		rec.Options = *c.options
	}
	m.put(rec)
	return Updated
}

// abandon makes sure that a token never gets a record, and keeps the set bounded.
func (m *Machine) abandon(t api.Token) {
	if _, ok := m.abandoned[t]; ok {
		return
	}
	m.abandoned[t] = struct{}{}
	m.order = append(m.order, abandonment{token: t, index: m.index})
	for len(m.order) > m.bound {
		m.horizon = max(m.horizon, m.order[0].index)
		delete(m.abandoned, m.order[0].token)
		m.order = m.order[1:] // append moves to a new array now and then, which frees the head
	}
}

// structureSet is a B-tree. It is an interface because Go compiles a generic type again in every package that can reach it.
type structureSet interface {
	ReplaceOrInsert(id.Structure) (id.Structure, bool)
	Delete(id.Structure) (id.Structure, bool)
	AscendGreaterOrEqual(id.Structure, btree.ItemIteratorG[id.Structure])
}
