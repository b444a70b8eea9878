//go:build system

package sim

import (
	"encoding/binary"
	"errors"
	"io"
	"time"

	"github.com/copycat-replication/copycat/internal/structure/feed"
	"github.com/copycat-replication/copycat/raftgroup"
	"github.com/copycat-replication/copycat/raftgroup/api"
)

const copyKeys = 4

// copyState is a few registers, and counts that expose any call that is lost or repeated.
type copyState struct {
	Values            [copyKeys]uint64
	Changes, Sessions uint64
}

// copyRecord is one transaction of a durable copy.
type copyRecord struct {
	state copyState
	at    api.Position
}

// appliedChange is a change as the first copy to reach it applied it.
type appliedChange struct {
	copyRecord
	event api.Position
	value uint64
	when  time.Time
}

// stateCopy is a state machine with events and a digest. It checks each call against the other copies.
type stateCopy struct {
	w      *copiesWorkload
	n      *node
	events *feed.Ring[uint64]
	state  copyState

	taint    uint64 // not zero: the copy is wrong, in a way that no other one is
	outvoted bool   // and has been told so
}

func (c *stateCopy) Apply(uint64, [][]byte) []any {
	c.w.failf("Apply was called instead of ApplyCommit")
	return nil
}

func (c *stateCopy) ApplyCommit(commit api.Commit, changes [][]byte) []any {
	w := c.w
	if commit.First != c.state.Changes+1 {
		w.failf("node %d got change %d after %d", c.n.number, commit.First, c.state.Changes)
		return nil
	}
	for i, change := range changes {
		event := commit.Position
		if i < len(changes)-1 {
			event = raftgroup.EventPosition(event, uint32(i+1))
		}
		value := binary.BigEndian.Uint64(change)
		c.state.Values[value%copyKeys] = value
		c.state.Changes++
		if got := (copyRecord{c.state, commit.Position}); c.state.Changes > uint64(len(w.applied)) {
			w.applied = append(w.applied, appliedChange{got, event, value, w.s.now})
		} else if want := w.applied[c.state.Changes-1].copyRecord; got != want {
			w.failf("node %d has %v, another copy had %v", c.n.number, got, want)
		}
		c.events.Publish(commit.Position, c.state.Changes)
	}
	return nil
}

func (c *stateCopy) OnSession(api.Commit, api.SessionChange) { c.state.Sessions++ }

func (c *stateCopy) StateDigest() []byte {
	if c.taint != 0 {
		c.w.wrongDigests++
	}
	digest, err := binary.Append(binary.BigEndian.AppendUint64(nil, c.taint), binary.BigEndian, c.state)
	c.w.s.must(err)
	return digest
}

// Capture marks a snapshot that must not be adopted. During faults a wrong copy may be the only one
// present, so it is forbidden only once it is outvoted.
func (c *stateCopy) Capture() (func(io.Writer) error, error) {
	file := copySnapshot{State: c.state, Forbidden: c.taint != 0 && (c.outvoted || c.w.allPresent)}
	if file.Forbidden {
		c.w.seen["forbidden snapshots"]++
	}
	return func(w io.Writer) error { return binary.Write(w, binary.BigEndian, file) }, nil
}

type copySnapshot struct {
	State     copyState
	Forbidden bool
}

func (c *stateCopy) Restore(from io.Reader) error {
	var file copySnapshot
	if err := binary.Read(from, binary.BigEndian, &file); err != nil && !errors.Is(err, io.EOF) {
		return err
	}
	c.state = file.State
	return nil
}

// durableCopy writes each call to a database that outlives the process.
type durableCopy struct {
	*stateCopy
	resumed api.Position // until it is saved again or restored
	behind  api.Position // where it stood when a restore began
}

func (d *durableCopy) store(at api.Position) {
	d.w.databases[d.n] = append(d.w.databases[d.n], copyRecord{d.state, at})
}

// AppliedPosition opens the database, which has lost some of its newest transactions.
func (d *durableCopy) AppliedPosition() (api.Position, error) {
	db := d.w.databases[d.n]
	db = db[:max(len(db)-d.w.s.rng.IntN(3), 0)]
	if d.w.databases[d.n] = db; len(db) > 0 {
		d.state, d.resumed = db[len(db)-1].state, db[len(db)-1].at
	}
	return d.resumed, nil
}

func (*durableCopy) HasOwnData() (bool, error) { return false, nil }

func (d *durableCopy) ApplyCommit(c api.Commit, changes [][]byte) []any {
	if !d.resumed.IsZero() {
		d.w.seen["changes after a resume"]++
	}
	defer d.store(c.Position)
	return d.stateCopy.ApplyCommit(c, changes)
}

func (d *durableCopy) OnSession(c api.Commit, change api.SessionChange) {
	d.stateCopy.OnSession(c, change)
	d.store(c.Position)
}

func (d *durableCopy) SavePosition(at api.Position) error {
	if at.Compare(d.behind) <= 0 {
		d.w.failf("node %d was restored to %s, although it had %s", d.n.number, at, d.behind)
	}
	d.resumed, d.behind = api.Position{}, api.Position{}
	d.store(at)
	return nil
}

func (d *durableCopy) Capture() (func(io.Writer) error, error) {
	if !d.resumed.IsZero() {
		d.w.failf("node %d was captured when it resumed", d.n.number)
	}
	return d.stateCopy.Capture()
}

func (d *durableCopy) Restore(from io.Reader) error {
	d.resumed, d.behind = api.Position{}, d.resumed
	defer d.store(api.Position{})
	return d.stateCopy.Restore(from)
}
