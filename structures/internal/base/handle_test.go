package base

import (
	"bytes"
	"context"
	"errors"
	"io"
	"sync"
	"testing"
	"time"

	"github.com/gogo/protobuf/types"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/copycattest"
	"github.com/copycat-replication/copycat/internal/testing/long"
	"github.com/copycat-replication/copycat/internal/testing/modelrig"
	"github.com/copycat-replication/copycat/structures"
)

// sum adds up numbers.
type sum struct{ total uint64 }

func (s *sum) Apply(_ copycat.Commit, command []byte) uint64 {
	var n types.UInt64Value
	if n.Unmarshal(command) == nil {
		s.total += n.Value
	}
	return s.total
}

func (s *sum) Capture() func(*Writer) {
	n := types.UInt64Value{Value: s.total}
	return func(w *Writer) { w.Write(&n) }
}

func (s *sum) Restore(r *Reader) (func(), error) {
	var n types.UInt64Value
	return func() { s.total = n.Value }, r.Read(&n)
}

func (s *sum) Digest() Digest { return Digest(s.total) }

// foreign is an application's own state machine with a constant snapshot.
type foreign string

func (foreign) Apply(uint64, [][]byte) []any { return nil }
func (foreign) Restore(io.Reader) error      { return nil }
func (f foreign) Capture() (func(io.Writer) error, error) {
	return func(w io.Writer) error { _, err := io.WriteString(w, string(f)); return err }, nil
}

var (
	counter = Format{Counter, 1}
	one     = &types.UInt64Value{Value: 1}
)

func expect(t *testing.T, got, want error) {
	t.Helper()
	if !errors.Is(got, want) {
		t.Fatalf("got error %v, want %v", got, want)
	}
}

func open(t *testing.T, cc copycat.CopyCat, f Format, want error, placement ...copycat.AllocationOption) *Handle[uint64] {
	t.Helper()
	h, err := Open(t.Context(), cc, Config{Format: f, Name: t.Name(), Placement: placement}, &sum{})
	expect(t, err, want)
	return h
}

func increment(t *testing.T, h *Handle[uint64], want uint64) {
	t.Helper()
	if got, err := h.Propose(t.Context(), one); got != want || err != nil {
		t.Fatalf("got %d, %v, want %d", got, err, want)
	}
}

func TestStoppedReplicaOffersNothing(t *testing.T) {
	for f, want := range map[Format]error{{Lock, 1}: structures.ErrWrongKind, {Counter, newestVersion + 1}: structures.ErrNewerVersion} {
		var snapshot bytes.Buffer
		expect(t, writeSnapshot(&snapshot, f, (&sum{}).Capture()), nil)
		r := NewReplica(counter, &sum{})
		expect(t, r.Restore(&snapshot), nil)
		_, err := r.Capture()
		expect(t, err, want)
		expect(t, r.Wait(t.Context(), func() bool { return false }), want)
		if d := r.StateDigest(); d != nil {
			t.Errorf("%v: digest %x", f, d)
		}
	}
}

func TestSnapshotHasTheVersionOfItsCommands(t *testing.T) {
	capture := func(r *Replica, want Format) *bytes.Buffer {
		t.Helper()
		write, err := r.Capture()
		expect(t, err, nil)
		var snapshot bytes.Buffer
		expect(t, write(&snapshot), nil)
		if header := want.header(); !bytes.HasPrefix(snapshot.Bytes(), header[:]) {
			t.Fatalf("snapshot %x, want version %d", snapshot.Bytes(), want.Version)
		}
		return &snapshot
	}
	r, restored := NewReplica(counter, &sum{}), NewReplica(counter, &sum{})
	for _, step := range []struct{ command, snapshot Format }{{counter, counter}, {counter.In(V2), counter.In(V2)}, {counter, counter.In(V2)}} {
		command, err := step.command.Command(one)
		expect(t, err, nil)
		r.Apply(1, [][]byte{command})
		expect(t, restored.Restore(capture(r, step.snapshot)), nil)
		capture(restored, step.snapshot)
	}
}

func TestCorruptSnapshotKeepsState(t *testing.T) {
	header := counter.header()
	for _, body := range []string{"", "\x00", "\x01", "\x03\x08", "\x01\x01\x00", "\xff\xff\xff\xff\x7f"} {
		s := &sum{total: 7}
		if err := NewReplica(counter, s).Restore(bytes.NewReader(append(header[:], body...))); err == nil || s.total != 7 {
			t.Errorf("%q: total %d, error %v", body, s.total, err)
		}
	}
}

func snapshotOften(c *copycat.Config) { c.SnapshotEntries = 5 }

func TestHandle(t *testing.T) {
	t.Parallel()
	run := func(name string, test func(*testing.T, []copycat.CopyCat)) {
		t.Run(name, func(t *testing.T) {
			modelrig.Simulate(t, 3, func(_ context.Context, t *testing.T, c *modelrig.Cluster) { test(t, c.Nodes) }, snapshotOften)
		})
	}

	run("wrong kind before and after a snapshot", func(t *testing.T, nodes []copycat.CopyCat) {
		h, n := open(t, nodes[0], counter, nil), uint64(1)
		open(t, nodes[1], Format{Lock, 1}, structures.ErrWrongKind)
		for tick := time.Tick(5 * time.Millisecond); ; <-tick {
			increment(t, h, n)
			n++
			if s, _ := nodes[1].DataStructureStatus(copycat.NamedID(t.Name())); s.Snapshot > 5 {
				break
			}
		}
		expect(t, h.Close(t.Context()), nil)
		open(t, nodes[1], Format{Lock, 1}, structures.ErrWrongKind)
		increment(t, open(t, nodes[2], counter, nil), n)
	})
	run("only an outvoted copy stops", func(t *testing.T, nodes []copycat.CopyCat) {
		a, b, wrong := open(t, nodes[0], counter, nil), open(t, nodes[1], counter, nil), open(t, nodes[2], counter, nil)
		expect(t, wrong.Exclusive(func() { wrong.machine.(*sum).total++ }), nil)
		n := uint64(1)
		for tick := time.Tick(20 * time.Millisecond); wrong.Err() == nil; <-tick {
			increment(t, a, n)
			n++
		}
		expect(t, wrong.Err(), copycat.ErrDiverged)
		increment(t, b, n)
		increment(t, open(t, nodes[2], counter, nil), n+1)
	})
	run("one kind wins a race", func(t *testing.T, nodes []copycat.CopyCat) {
		var opening sync.WaitGroup
		errs := make([]error, 6)
		for i := range errs {
			opening.Go(func() {
				_, errs[i] = Open(t.Context(), nodes[i%3], Config{Format: Format{Kind(i + 1), 1}, Name: t.Name()}, &sum{})
			})
		}
		opening.Wait()
		winners := len(errs)
		for _, err := range errs {
			if err != nil {
				expect(t, err, structures.ErrWrongKind)
				winners--
			}
		}
		if winners != 1 {
			t.Fatalf("%d winners", winners)
		}
	})
	for _, f := range []foreign{"", "own state"} {
		run("foreign structure "+string(f), func(t *testing.T, nodes []copycat.CopyCat) {
			sub, err := nodes[0].Subscribe(copycat.NamedID(t.Name()), f)
			expect(t, err, nil)
			expect(t, sub.ReadBarrier(t.Context()), nil)
			open(t, nodes[1], counter, structures.ErrWrongKind)
			_, err = sub.Propose(t.Context(), []byte("change"))
			expect(t, err, nil)
		})
	}
	run("foreign and newer commands", func(t *testing.T, nodes []copycat.CopyCat) {
		older, newer := open(t, nodes[0], counter, nil), open(t, nodes[1], Format{Counter, newestVersion + 1}, nil)
		other, err := Format{Lock, 1}.Command(one)
		expect(t, err, nil)
		expect(t, older.Subscription().(*copycat.Subscription).Send(t.Context(), other), nil)
		increment(t, older, 1)
		increment(t, newer, 2)
		expect(t, older.Read(t.Context(), nil, func() {}), structures.ErrNewerVersion)
		<-older.ended
		increment(t, newer, 3)
	})
	run("placement and deletion", func(t *testing.T, nodes []copycat.CopyCat) {
		id := copycat.NamedID(t.Name())
		open(t, nodes[0], counter, copycat.ErrInvalidOptions, copycat.WithVoters(2))
		h := open(t, nodes[0], counter, nil, copycat.WithVoters(1))
		increment(t, open(t, nodes[1], counter, nil, copycat.WithVoters(3)), 1)
		if s, _ := nodes[0].DataStructureStatus(id); s.Options.Voters != 1 {
			t.Errorf("options %+v", s.Options)
		}
		expect(t, nodes[0].DeleteDataStructure(t.Context(), id), nil)
		expect(t, h.Wait(t.Context(), func() bool { return false }), copycat.ErrDeleted)
		open(t, nodes[0], counter, copycat.ErrDeleted)
	})
}

// The test stalls a subscription with a mutex, which would block virtual time.
func TestOwnChangeInsideASnapshot(t *testing.T) {
	long.Only(t)
	t.Parallel()
	nodes := copycattest.StartCluster(t, 3, snapshotOften).Nodes
	fast, slow := open(t, nodes[0], counter, nil), open(t, nodes[0], counter, nil)
	outcome, total := make(chan error, 1), uint64(0)
	advance := func(entries int) {
		for range entries {
			var err error
			total, err = fast.Propose(t.Context(), one)
			expect(t, err, nil)
		}
	}
	const mark, logTail = 1 << 32, 1024
	expect(t, slow.Exclusive(func() { // stalls its subscription
		advance(100)
		go func() { _, err := slow.Propose(t.Context(), &types.UInt64Value{Value: mark}); outcome <- err }()
		for total < mark {
			advance(1)
		}
		compacted := fast.Subscription().Position().Index() + logTail
		advance(logTail)
		for tick := time.Tick(20 * time.Millisecond); ; <-tick {
			advance(1)
			if s, _ := nodes[0].DataStructureStatus(copycat.NamedID(t.Name())); s.Snapshot > compacted {
				break
			}
		}
	}), nil)
	err := <-outcome
	expect(t, err, structures.ErrOutcomeUnknown)
	expect(t, err, copycat.ErrNoResult)
	increment(t, slow, total+1)
}
