package copycattest

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"runtime/debug"
	"slices"
	"testing/iotest"
	"time"

	"github.com/copycat-replication/copycat"
)

const (
	// cuts is at how many places of the history, beside its beginning, states are
	// compared and snapshots made.
	cuts = 8
	// repeats is how often the history is applied anew. A map of two keys is
	// walked in the same order half of the time.
	repeats = 8
	// maxBatch is how many changes one call of Apply gets at most.
	maxBatch = 16
	// minHistory is how many changes are applied at least, so that their order varies.
	minHistory = 200
	// patience is how long a snapshot waits for the changes that are to come before it
	// is written. They may wait for it in turn: some databases do not grow meanwhile.
	patience = 250 * time.Millisecond
)

// CheckStateMachine takes a state machine through what CopyCat does with one, and
// returns an error that says where its copies came apart, or what other rule of
// [copycat.StateMachine] it broke. Nil does not prove that there is no such place.
//
// create returns a state machine with nothing in it, as a program has when it starts. It is
// called some hundred times: have the test's Cleanup close what has to be closed. view returns
// what readers see of one: a clone of what Apply changes in place. Views and results are
// compared as [github.com/google/go-cmp/cmp] does it, with unexported fields; nil and
// empty are the same.
//
// The changes are such as the program proposes: a dozen or more, of all kinds, several of
// which touch the same things. They are applied in their order, and then again in others.
// Then all that is repeated with some of them cut short or with a bit flipped, which reach
// the state too: a newer version of the program may propose what this one does not
// understand, and a panic would end the subscription on every node. Capture may return an error
// after those, as it should after a change that it does not know. A [copycat.Durable] may panic or fail at
// one of them, as it should, which ends that part of the check.
//
// ApplyCommits or ApplyCommit, OnTimer and OnSession are called if they exist, with invented times and
// sessions and a zero Position.
//
// What is looked for:
//   - results and states that depend on more than the changes: on time, on chance, on the
//     order of a map, or on how many changes one call of Apply gets;
//   - results that change after they were returned;
//   - a StateDigest that differs between equal states;
//   - a snapshot that does not hold all of the state, or that has changed with what Apply
//     did after Capture; with -race, such a race itself;
//   - a Restore that keeps something of the state before, or that takes half a snapshot
//     for a whole one;
//   - a state machine that is of no use any more after a snapshot was given up;
//   - use of the slice that holds the changes after Apply has returned;
//   - a [copycat.ChangeBorrower] that modifies the bytes of a change, or uses them after Apply has returned.
//
// It takes less than a second where Apply is quick, and so does not see what depends on the
// time of day in seconds or more. That is found in a bubble of [testing/synctest], if create
// sleeps there for a while.
func CheckStateMachine[M copycat.StateMachine](create func() M, view func(M) any, changes ...[]byte) error {
	if len(changes) == 0 {
		return errors.New("copycattest: no changes to apply")
	}
	for _, garbled := range []bool{false, true} {
		random := rand.New(rand.NewPCG(1, 2)) // each call does the same, apart from what the state machine leaves to chance
		c := &check[M]{create: create, view: withDigest(view), random: random, garbled: garbled, history: vary(changes, garbled, random)}
		for _, part := range []func() error{c.record, c.repeat, c.snapshots} {
			switch err := part(); {
			case errors.Is(err, errStoppedAtUnknown):
				return nil
			case err != nil && garbled:
				return fmt.Errorf("copycattest: with changes that are cut short, or have a bit flipped: %w", err)
			case err != nil:
				return fmt.Errorf("copycattest: %w", err)
			}
		}
	}
	return nil
}

// errStoppedAtUnknown says that a Durable has failed in a garbled history. It would not see a change again that it skipped.
var errStoppedAtUnknown = errors.New("a durable state machine has stopped at a change that it does not know")

// vary makes a history of changes: as they are, then shuffled, perhaps with garbled ones among them.
func vary(changes [][]byte, garbled bool, random *rand.Rand) [][]byte {
	history := slices.Clone(changes)
	for len(history) < max(2*len(changes), minHistory) {
		for _, i := range random.Perm(len(changes)) {
			history = append(history, changes[i])
			if n := len(changes[i]); garbled && n > 0 && random.IntN(2) == 0 {
				change := bytes.Clone(changes[i])
				change[random.IntN(n)] ^= 1 << random.IntN(8)
				history = append(history, change, changes[i][:random.IntN(n)])
			}
		}
	}
	return history
}

// check compares state machines that get the same history in different ways.
type check[M copycat.StateMachine] struct {
	create  func() M
	view    func(M) any
	random  *rand.Rand
	history [][]byte
	garbled bool // the history has changes that the state machine may not know
	used    int  // changes that were applied so far

	results []any // of the changes, as the first state machine answered them
	views   []any // of it, at each cut
}

// cut is the number of changes before a place at which states are compared.
func (c *check[M]) cut(i int) int { return i * len(c.history) / cuts }

// record applies the history to the first state machine, and to a second one that is a
// change behind it at times. What the first has returned must not differ then from what the
// second has, only since the first has applied more.
func (c *check[M]) record() error {
	first, second := c.create(), c.create()
	var before any // what the second has answered last
	for i := range cuts + 1 {
		view, again := c.view(first), c.view(second)
		if diff := difference(view, again); diff != "" {
			return fmt.Errorf("two copies differ after the same %d changes (- one, + other)\n%s", c.cut(i), diff)
		}
		c.views = append(c.views, view)
		for at := c.cut(i); i < cuts && at < c.cut(i+1); at++ {
			results, err := c.apply(first, at, at+1)
			if err != nil {
				return err
			}
			if at > 0 {
				if diff := difference(before, c.results[at-1]); diff != "" {
					return fmt.Errorf("the result of %q has changed with the change that came next, while who proposed it may read it: return a copy (- then, + now)\n%s", c.history[at-1], diff)
				}
			}
			if at < c.cut(i)+maxBatch { // one of them will have changed something
				if diff := difference(again, view); diff != "" {
					return fmt.Errorf("what the view has returned changes with the state: have it return a clone (- then, + now)\n%s", diff)
				}
			}
			c.results = append(c.results, results[0])
			if results, err = c.apply(second, at, at+1); err != nil {
				return err
			}
			before = results[0]
			if diff := difference(c.results[at], before); diff != "" {
				return fmt.Errorf("two copies answer change %q differently (- one, + other)\n%s", c.history[at], diff)
			}
		}
	}
	return nil
}

// repeat applies the history to others, several changes at a time.
func (c *check[M]) repeat() error {
	for range repeats {
		m := c.create()
		for i := range cuts {
			if err := c.advance(m, i, i+1); err != nil {
				return err
			}
		}
	}
	return nil
}

// snapshots takes one at each cut and restores it.
func (c *check[M]) snapshots() error {
	// Written at once it shows what is missing in it, and after more changes what memory
	// it shares with them. Written beside them it may show that too; but Go ends the process
	// where it sees a map that is read and written at once.
	for _, when := range []writing{atOnce, afterwards, beside} {
		if err := c.snapshot(when); err != nil {
			return err
		}
	}
	return nil
}

// writing is when a snapshot is written, as seen from the changes that follow it.
type writing string

const (
	atOnce     writing = "before any more were applied"
	afterwards writing = "after more were applied"
	beside     writing = "while more were applied"
)

func (c *check[M]) snapshot(when writing) error {
	m := c.create()
	for i := range cuts + 1 {
		// One that is given up, and then a good one.
		write, err := m.Capture()
		if err != nil && c.garbled && i > 0 {
			return nil // it refuses snapshots after an unknown change
		}
		if err == nil {
			_ = write(&brokenWriter{room: 3})
			write, err = m.Capture()
		}
		if err != nil {
			return fmt.Errorf("its Capture after %d changes: %w", c.cut(i), err)
		}
		var snapshot bytes.Buffer
		written, advanced := make(chan error, 1), make(chan struct{})
		go func() {
			if when == afterwards {
				select {
				case <-advanced:
				case <-time.After(patience):
				}
			}
			written <- write(&snapshot)
		}()
		if when == atOnce {
			written <- <-written
		}
		if i < cuts {
			err = c.advance(m, i, i+1)
		}
		close(advanced)
		if failed := <-written; failed != nil {
			return fmt.Errorf("writing the snapshot of %d changes: %w", c.cut(i), failed)
		}
		if err != nil {
			return fmt.Errorf("after a Capture: %w", err)
		}
		if err := c.restore(snapshot.Bytes(), i, when); err != nil {
			return err
		}
	}
	return nil
}

// brokenWriter takes some bytes and then fails, as that of a snapshot that is given up.
type brokenWriter struct{ room int }

func (w *brokenWriter) Write(p []byte) (int, error) {
	n := min(len(p), w.room)
	w.room -= n
	if n < len(p) {
		return n, errors.New("the snapshot was given up")
	}
	return n, nil
}

// restore has two state machines take a snapshot and go on from there: a new one, and one
// that holds something else, and was given half of a snapshot before.
func (c *check[M]) restore(snapshot []byte, i int, when writing) error {
	fresh, used := c.create(), c.create()
	if err := c.advance(used, 0, cuts); err != nil {
		return err
	}
	if err := used.Restore(bytes.NewReader(nil)); err != nil {
		return fmt.Errorf("its Restore of no bytes, which are the state of a structure that began with nothing: %w", err)
	}
	if diff := difference(c.views[0], c.view(used)); diff != "" {
		return fmt.Errorf("its Restore of no bytes keeps something of the state before (- should be, + is)\n%s", diff)
	}
	if half := len(snapshot) / 2; half > 0 {
		broken := io.MultiReader(bytes.NewReader(snapshot[:half]), iotest.ErrReader(errors.New("the connection broke")))
		if err := used.Restore(broken); err == nil {
			return fmt.Errorf("its Restore took %d bytes of %d, and an error of its reader, for a whole snapshot", half, len(snapshot))
		}
	}
	for _, m := range []M{fresh, used} {
		if err := m.Restore(iotest.OneByteReader(bytes.NewReader(snapshot))); err != nil {
			return fmt.Errorf("its Restore of the snapshot of %d changes: %w", c.cut(i), err)
		}
		if diff := difference(c.views[i], c.view(m)); diff != "" {
			why := "the snapshot does not hold all of the state, or Restore loses some, or keeps some of the state before"
			if when != atOnce {
				why = "Capture has to copy what Apply changes"
			}
			return fmt.Errorf("the snapshot of %d changes, written %s, restores another state: %s (- should be, + is)\n%s", c.cut(i), when, why, diff)
		}
		if err := c.advance(m, i, cuts); err != nil {
			return fmt.Errorf("after Restore of the snapshot of %d changes: %w", c.cut(i), err)
		}
	}
	return nil
}

// advance applies what is between two cuts, several changes at a time, and compares with
// what the first state machine did.
func (c *check[M]) advance(m M, from, to int) error {
	for at := c.cut(from); at < c.cut(to); {
		end := min(at+1+c.random.IntN(maxBatch), c.cut(to))
		results, err := c.apply(m, at, end)
		if err != nil {
			return err
		}
		for i, r := range results {
			if diff := difference(c.results[at+i], r); diff != "" {
				return fmt.Errorf("two copies answer change %q differently: one that got it alone, and one that got it as number %d of %d (- one, + other)\n%s",
					c.history[at+i], i+1, end-at, diff)
			}
		}
		at = end
	}
	if diff := difference(c.views[to], c.view(m)); diff != "" {
		return fmt.Errorf("two copies differ after the same %d changes, of which one got each alone, and the other up to %d at a time (- one, + other)\n%s", c.cut(to), maxBatch, diff)
	}
	return nil
}

// apply makes one call of Apply. It returns as many results as there are changes.
func (c *check[M]) apply(m M, from, to int) (results []any, err error) {
	changes := make([][]byte, 0, to-from)
	for _, change := range c.history[from:to] {
		changes = append(changes, append([]byte{}, change...)) // which belong to the state machine
	}
	defer func() {
		if r := recover(); r != nil {
			err = c.stopped(m, fmt.Errorf("its Apply panicked at one of these changes: %q: %v\n%s", c.history[from:to], r, debug.Stack()))
		}
	}()
	lent := slices.Clone(changes)
	if results, err = deliver(m, uint64(from+1), changes); err != nil {
		return nil, c.stopped(m, fmt.Errorf("its ApplyCommits failed at one of these changes: %q: %w", c.history[from:to], err))
	}
	if _, borrows := any(m).(copycat.ChangeBorrower); borrows {
		if err := c.takeBack(lent, from); err != nil {
			return nil, err
		}
	}
	results = slices.Clone(results)
	for i := range changes {
		c.used++
		changes[i] = fmt.Appendf(nil, "%d: Apply has returned, and this slice is used again", c.used)
	}
	if len(results) > to-from {
		return nil, fmt.Errorf("its Apply returned %d results of %d changes", len(results), to-from)
	}
	return append(results, make([]any, to-from-len(results))...), nil
}

// takeBack overwrites the changes that a ChangeBorrower has applied, with other bytes each time. Copies that have kept them then differ.
func (c *check[M]) takeBack(lent [][]byte, from int) error {
	for i, change := range lent {
		if want := c.history[from+i]; !bytes.Equal(change, want) {
			return fmt.Errorf("it is a ChangeBorrower, but its Apply has modified the change %q", want)
		}
		filler := fmt.Appendf(nil, "%d: Apply has returned, and a ChangeBorrower has kept these bytes. ", c.random.Uint32())
		for rest := change; len(rest) > 0; {
			rest = rest[copy(rest, filler):]
		}
	}
	return nil
}

// stopped judges a failure that would end the subscription.
func (c *check[M]) stopped(m M, failure error) error {
	if _, durable := any(m).(copycat.Durable); durable && c.garbled {
		return errStoppedAtUnknown
	}
	return failure
}
