// Package modelrig supports the tests of the ready-made structures. A Driver feeds a seeded log to two
// copies of a state machine, and the other functions serve tests on real nodes.
package modelrig

import (
	"bytes"
	"fmt"
	"io"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/cespare/xxhash/v2"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/internal/testing/long"
)

// Machine is a state machine with all the optional parts that a Driver calls.
type Machine interface {
	copycat.StateMachine
	copycat.CommitApplier
	copycat.TimerHandler
	copycat.SessionObserver
	copycat.EpochObserver
	StateDigest() []byte
}

// Driver applies each entry to a subject, which the test compares with its model, and to a twin. At random
// points it captures the twin. Some entries later it writes that snapshot, restores the subject from it and
// replays those entries. Both copies must always agree, and the digest must change exactly when the state does.
type Driver[R any] struct {
	*rand.Rand
	// Next is the commit of the next entry, less its session.
	Next copycat.Commit

	t             *testing.T
	subject, twin Machine
	captured      func(io.Writer) error
	since         []func(Machine)
	state, digest []byte
	fingerprint   uint64
}

// Seeds runs a subtest for each seed.
func Seeds(t *testing.T, test func(t *testing.T, seed uint64)) {
	for seed := range long.Size[uint64](5, 100) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) { test(t, seed) })
	}
}

// NewDriver drives two empty machines whose results have type R.
func NewDriver[R any](t *testing.T, seed uint64, subject, twin Machine) *Driver[R] {
	return &Driver[R]{
		Rand: rand.New(rand.NewPCG(seed, 0)), Next: copycat.Commit{First: 1, Time: time.Unix(1_800_000_000, 0)},
		t: t, subject: subject, twin: twin,
	}
}

// Apply commits a command and returns the subject's result.
func (d *Driver[R]) Apply(session uint64, command []byte) R {
	c := d.Next
	c.Session = copycat.SessionID(session)
	d.Next.First++
	var results []R
	d.step(func(m Machine) {
		result, ok := m.ApplyCommit(c, [][]byte{bytes.Clone(command)})[0].(*R)
		Equal(d.t, ok, true)
		results = append(results, *result)
	})
	return results[0]
}

// ApplyCorrupt commits a command whose body has a flipped bit and may be cut short. Its effect is
// arbitrary, but must be the same on both copies.
func (d *Driver[R]) ApplyCorrupt(session uint64, command []byte) {
	const header = 4
	command = bytes.Clone(command)
	command[header+d.IntN(len(command)-header)] ^= 1 << d.IntN(8)
	d.Apply(session, command[:len(command)-d.IntN(2)])
}

// Session commits a session event.
func (d *Driver[R]) Session(session uint64, change copycat.SessionChange) {
	c := d.Next
	c.Session = copycat.SessionID(session)
	d.step(func(m Machine) { m.OnSession(c, change) })
}

// BeginEpoch commits the beginning of an epoch.
func (d *Driver[R]) BeginEpoch(floor uint64) {
	d.Next.Epoch = copycat.Epoch{Floor: floor, First: d.Next.First}
	c := d.Next
	d.step(func(m Machine) { m.OnEpoch(c) })
}

// Advance moves log time and fires the timer if it is due.
func (d *Driver[R]) Advance(by time.Duration) {
	d.Next.Time = d.Next.Time.Add(by)
	c := d.Next
	d.step(func(m Machine) {
		due := func() bool { return !m.NextDeadline().IsZero() && !m.NextDeadline().After(c.Time) }
		if due() {
			m.OnTimer(c)
		}
		Equal(d.t, due(), false)
	})
}

func (d *Driver[R]) step(entry func(Machine)) {
	entry(d.subject)
	entry(d.twin)
	d.since = append(d.since, entry)
	if d.IntN(8) == 0 {
		if d.captured != nil {
			d.restore()
		}
		d.captured, d.since = Must(d.twin.Capture())(d.t), nil
	}
	state, digest := d.write(Must(d.subject.Capture())(d.t)), d.subject.StateDigest()
	if !bytes.Equal(digest, d.twin.StateDigest()) {
		d.t.Fatalf("the copies differ before change %d", d.Next.First)
	}
	if slices.Equal(state, d.state) != slices.Equal(digest, d.digest) {
		d.t.Fatalf("only one of state and digest changed before change %d", d.Next.First)
	}
	d.state, d.digest = state, digest
	d.fingerprint = xxhash.Sum64(fmt.Append(nil, d.fingerprint, xxhash.Sum64(state), digest))
}

// Fingerprint is a hash of the snapshots and digests after all entries so far.
func (d *Driver[R]) Fingerprint() string { return fmt.Sprintf("%016x", d.fingerprint) }

// Bytes returns n random bytes.
func Bytes(random *rand.Rand, n int) []byte {
	b := make([]byte, n)
	for i := range b {
		b[i] = byte(random.Uint32())
	}
	return b
}

func (d *Driver[R]) restore() {
	snapshot := d.write(d.captured)
	if d.subject.Restore(bytes.NewReader(snapshot[:len(snapshot)-1])) == nil {
		d.t.Fatal("a truncated snapshot was accepted")
	}
	Is(d.t, d.subject.Restore(bytes.NewReader(snapshot)), nil)
	for _, entry := range d.since {
		entry(d.subject)
	}
}

func (d *Driver[R]) write(captured func(io.Writer) error) []byte {
	var b bytes.Buffer
	Is(d.t, captured(&b), nil)
	return b.Bytes()
}
