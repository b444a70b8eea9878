//go:build system

package integration

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/copycattest"
	"github.com/copycat-replication/copycat/internal/testing/long"
)

// The newer version of the program has added notes.
type (
	plainTotal struct{ Amount int }
	notedEntry struct {
		Amount int
		Note   string
	}
	notedTotal struct {
		Amount int
		Notes  map[string]bool
	}
)

var (
	deployedID   = copycat.NamedID("deployed")
	plainVersion = copycat.TypedMachine[plainTotal, plainTotal, int]{
		Apply:  func(s *plainTotal, c plainTotal, _ copycat.Commit) int { s.Amount += c.Amount; return s.Amount },
		Digest: func(s *plainTotal) []byte { return fmt.Append(nil, s.Amount, 0) },
	}
	notedVersion = copycat.TypedMachine[notedTotal, notedEntry, int]{
		Initial: func() notedTotal { return notedTotal{Notes: map[string]bool{}} },
		Apply: func(s *notedTotal, c notedEntry, _ copycat.Commit) int {
			if s.Amount += c.Amount; c.Note != "" {
				s.Notes[c.Note] = true
			}
			return len(s.Notes)
		},
		Digest: func(s *notedTotal) []byte { return fmt.Append(nil, s.Amount, len(s.Notes)) },
	}
)

const notedChange = `{"Amount":1,"Note":"secret"}`

// deployment is a simulation, with the numbers of its log lines about incomplete copies.
type deployment struct {
	*copycattest.Simulation
	t        *testing.T
	warnings atomic.Int32
}

func simulateDeploy(t *testing.T, nodes int, snapshotEntries uint64, test func(*deployment)) {
	t.Parallel()
	d := new(deployment)
	copycattest.Simulate(t, nodes, func(t *testing.T, c *copycattest.Simulation) {
		d.Simulation, d.t = c, t
		test(d)
	}, func(cfg *copycat.Config) {
		cfg.SnapshotEntries, cfg.Logger = snapshotEntries, slog.New(slog.NewTextHandler(d, nil))
	})
}

func (d *deployment) Write(line []byte) (int, error) {
	if bytes.Contains(line, []byte("a copy is incomplete")) {
		d.warnings.Add(1)
	}
	return len(line), nil
}

func (d *deployment) check(err error) {
	d.t.Helper()
	if err != nil {
		d.t.Fatal(err)
	}
}

func runVersion[S, C any](d *deployment, cc copycat.CopyCat, m copycat.TypedMachine[S, C, int]) *copycat.Subscription {
	d.t.Helper()
	typed, err := m.Subscribe(d.t.Context(), cc, deployedID)
	d.check(err)
	d.check(typed.ReadBarrier(d.t.Context()))
	return typed.Subscription
}

func (d *deployment) propose(sub *copycat.Subscription, times int, change string) {
	d.t.Helper()
	for range times {
		_, err := sub.Propose(d.t.Context(), []byte(change))
		d.check(err)
	}
}

// send does not wait for results, which an incomplete copy has none of.
func (d *deployment) send(sub *copycat.Subscription, times int, change string) {
	d.t.Helper()
	for range times {
		d.check(sub.Send(d.t.Context(), []byte(change)))
		time.Sleep(10 * time.Millisecond)
	}
}

func (d *deployment) status() copycat.StructureStatus {
	s, _ := d.Node(0).DataStructureStatus(deployedID)
	return s
}

func (d *deployment) expectSnapshot(after time.Duration, want bool) {
	d.t.Helper()
	if time.Sleep(after); (d.status().Snapshot > 0) != want {
		d.t.Fatalf("after %v the snapshot has %d changes", after, d.status().Snapshot)
	}
}

// condition returns the zero Condition if node 0 has none of that kind.
func (d *deployment) condition(kind copycat.ConditionKind) (found copycat.Condition) {
	time.Sleep(2 * time.Second)
	all := d.Node(0).Status().Conditions
	if i := slices.IndexFunc(all, func(c copycat.Condition) bool { return c.Kind == kind }); i >= 0 {
		found = all[i]
	}
	return found
}

func (d *deployment) expectNotes(cc copycat.CopyCat, want int) {
	d.t.Helper()
	typed, err := notedVersion.Subscribe(d.t.Context(), cc, deployedID)
	d.check(err)
	if notes, err := typed.Propose(d.t.Context(), notedEntry{}); err != nil || notes != want {
		d.t.Fatalf("the newer version finds %d notes, %v; want %d", notes, err, want)
	}
}

func TestIncompleteCopyLeavesSnapshotsToTheCanary(t *testing.T) {
	simulateDeploy(t, 3, 20, func(d *deployment) {
		old := runVersion(d, d.Node(0), plainVersion)
		runVersion(d, d.Node(1), plainVersion)
		canary := runVersion(d, d.Node(2), notedVersion)
		d.propose(canary, 1, `{"Amount":1,"Note":null}`)
		if c := d.condition(copycat.ConditionCopyIncomplete); c.Cause != nil {
			d.t.Fatalf("a null field raises %v", c)
		}
		d.propose(canary, 25, notedChange)
		d.expectSnapshot(3*time.Second, true) // the digests of the old copies neither outvote nor delay the canary
		c := d.condition(copycat.ConditionCopyIncomplete)
		if text := c.String(); c.Severity != copycat.SeverityWarning || !strings.Contains(text, `"Note"`) || strings.Contains(text, "secret") {
			d.t.Errorf("the condition is %v", c)
		}
		if n := d.warnings.Load(); n != 2 {
			d.t.Errorf("two copies have logged %d warnings", n)
		}

		// After a rollback, the field is only in the snapshot.
		d.check(canary.Unsubscribe(d.t.Context()))
		rolledBack, err := plainVersion.Subscribe(d.t.Context(), d.Node(2), deployedID)
		d.check(err)
		if err := rolledBack.ReadBarrier(d.t.Context()); !errors.Is(err, copycat.ErrCopyIncomplete) {
			d.t.Errorf("after the rollback a read returns %v", err)
		}
		d.send(rolledBack.Subscription, 25, `{}`)
		select {
		case err := <-old.Errors():
			d.t.Errorf("Errors reports %v", err)
		case <-time.After(time.Minute):
		}
		d.expectNotes(d.Node(2), 1)
	})
}

// The simulation requests snapshots by itself.
func TestIncompleteCopyKeepsTheLogThroughAFullDiskAndARestore(t *testing.T) {
	simulateDeploy(t, 3, 0, func(d *deployment) {
		old := runVersion(d, d.Node(0), plainVersion)
		d.propose(old, 1, notedChange)
		d.FillDisk(1)
		d.propose(old, 5, `{}`)
		d.expectSnapshot(time.Minute, false)
		d.FreeDisk(1)
		var backup bytes.Buffer
		_, err := copycat.Backup(d.t.Context(), d.Node(0), &backup, copycat.BackupOptions{})
		d.check(err)
		_, err = copycat.ReplaceStructure(d.t.Context(), d.Node(0), &backup, deployedID, copycat.RestoreOptions{})
		d.check(err)
		d.expectNotes(d.Node(0), 1)
	})
}

func TestIncompleteJobLeavesNoSnapshotToAStub(t *testing.T) {
	long.Medium(t)
	simulateDeploy(t, 1, 20, func(d *deployment) {
		job := runVersion(d, d.Node(0), plainVersion)
		_, err := d.Node(0).Subscribe(deployedID, statelessMachine{})
		d.check(err)
		d.propose(job, 25, notedChange)
		time.Sleep(10 * time.Second)
		d.check(job.Unsubscribe(d.t.Context()))
		d.expectSnapshot(65*time.Minute, false)
		d.expectNotes(d.Node(0), 1)
		d.expectSnapshot(10*time.Second, true)
	})
}

// slowWriter takes the time in delay to write its next snapshot.
type slowWriter struct {
	statelessMachine
	delay atomic.Int64
}

func (*slowWriter) StateSize() int64 { return -1 }

func (m *slowWriter) Capture() (func(io.Writer) error, error) {
	return func(w io.Writer) error {
		time.Sleep(time.Duration(m.delay.Swap(0)))
		_, err := w.Write([]byte{1})
		return err
	}, nil
}

func TestRequestDuringAWriteIsRefusedAfterIt(t *testing.T) {
	simulateDeploy(t, 1, 20, func(d *deployment) {
		m := new(slowWriter)
		sub, err := d.Node(0).Subscribe(deployedID, m)
		d.check(err)
		d.propose(sub, 1, `{}`)
		m.delay.Store(int64(35 * time.Second)) // the leader asks again after 30 seconds
		d.propose(sub, 20, `{}`)
		d.expectSnapshot(40*time.Second, true)
		ctx, cancel := context.WithTimeout(d.t.Context(), 5*time.Second)
		defer cancel()
		d.check(sub.Unsubscribe(ctx))
	})
}

func TestUndecodableChangeNeedsDiscardUnknown(t *testing.T) {
	simulateDeploy(t, 1, 20, func(d *deployment) {
		d.propose(runVersion(d, d.Node(0), plainVersion), 25, `{"Amount":1.2345}`)
		d.expectSnapshot(10*time.Minute, false)
		if text := d.condition(copycat.ConditionCopyIncomplete).String(); !strings.Contains(text, `"Amount"`) || strings.Contains(text, "2345") {
			d.t.Errorf("the condition is %s", text)
		}
		discarding := plainVersion
		discarding.DiscardUnknown = true
		runVersion(d, d.Node(0), discarding)
		d.expectSnapshot(8*time.Second, true)
	})
}

func TestKeyRotationWaitsForACompleteCopy(t *testing.T) {
	simulateDeploy(t, 1, 20, func(d *deployment) {
		ring, err := copycat.NewKeyring(1, bytes.Repeat([]byte{1}, 32))
		d.check(err)
		cc, err := copycat.Encrypted(d.Node(0), ring)
		d.check(err)
		d.send(runVersion(d, cc, plainVersion), 1, notedChange)
		if c := d.condition(copycat.ConditionCopyIncomplete); c.Cause == nil || strings.Contains(c.String(), "Note") {
			d.t.Errorf("the condition of an encrypted structure is %v", c)
		}
		d.check(errors.Join(ring.Add(2, bytes.Repeat([]byte{2}, 32)), ring.Use(2)))
		d.expectSnapshot(3*time.Minute, false)
		if c := d.condition(copycat.ConditionLogNotCompacted); !strings.Contains(c.String(), "key rotation cannot finish") {
			d.t.Errorf("the condition of the rotation is %v", c)
		}
		d.expectNotes(cc, 1)
		d.expectSnapshot(10*time.Second, true)
	})
}

func TestIncompleteCopyKeepsALongLog(t *testing.T) {
	long.Only(t)
	simulateDeploy(t, 1, 4, func(d *deployment) {
		d.send(runVersion(d, d.Node(0), plainVersion), 140, `{"Note":"`+strings.Repeat("x", 4<<20)+`"}`)
		d.expectSnapshot(time.Hour, false)
	})
}

func TestIncompleteCopyKeepsTheLogBesideAFullDisk(t *testing.T) {
	long.Medium(t)
	simulateDeploy(t, 3, 4, func(d *deployment) {
		job := runVersion(d, d.Node(0), plainVersion)
		time.Sleep(10 * time.Second)
		d.FillDisk(2)
		d.send(job, 5, `{"Note":"`+strings.Repeat("x", 1<<20)+`"}`)
		d.expectSnapshot(3*time.Minute, false)
		d.check(job.Unsubscribe(d.t.Context()))
		d.expectNotes(d.Node(0), 1)
	})
}

// refusingMachine has a base, and refuses snapshots after its first change.
type refusingMachine struct {
	statelessMachine
	changed  bool
	refusals atomic.Int32
}

func (m *refusingMachine) Apply(uint64, [][]byte) []any { m.changed = true; return nil }

func (m *refusingMachine) Capture() (func(io.Writer) error, error) {
	if !m.changed {
		return m.statelessMachine.Capture()
	}
	m.refusals.Add(1)
	return nil, errors.ErrUnsupported
}

func TestRefusedSnapshotsAreRequestedInRounds(t *testing.T) {
	long.Medium(t)
	simulateDeploy(t, 3, 20, func(d *deployment) {
		var machines [9]refusingMachine
		var sub *copycat.Subscription
		for i := range machines {
			var err error
			sub, err = d.Node(i%3).Subscribe(deployedID, &machines[i])
			d.check(err)
			d.propose(sub, 1, `{}`)
			time.Sleep(time.Second)
		}
		expectRefusals := func(least, most int32) {
			d.t.Helper()
			for i := range machines {
				if n := machines[i].refusals.Swap(0); n < least || n > most {
					d.t.Errorf("subscriber %d was asked %d times, want %d to %d", i, n, least, most)
				}
			}
		}
		expectRefusals(0, 0)
		d.propose(sub, 20, `{}`)
		time.Sleep(5 * time.Second)
		expectRefusals(1, 1)
		time.Sleep(20 * time.Minute)
		expectRefusals(5, 5)
		if !d.status().Quiet {
			d.t.Error("the group has not quiesced")
		}
		time.Sleep(16 * time.Minute)
		expectRefusals(1, 1)
		runVersion(d, d.Node(1), plainVersion)
		d.expectSnapshot(8*time.Second, true)
		expectRefusals(0, 0)
	})
}

// failingRestores fails a number of calls of Restore.
type failingRestores struct {
	statelessMachine
	left atomic.Int32
}

func (m *failingRestores) Restore(io.Reader) error {
	if m.left.Add(-1) >= 0 {
		return errors.ErrUnsupported
	}
	return nil
}

func TestFailingRestoreIsCriticalUntilALoadSucceeds(t *testing.T) {
	simulateDeploy(t, 1, 20, func(d *deployment) {
		runVersion(d, d.Node(0), plainVersion)
		waitHealthy := func() error {
			ctx, cancel := context.WithTimeout(d.t.Context(), 10*time.Second)
			defer cancel()
			return d.Node(0).WaitHealthy(ctx)
		}
		subscribe := func(failures int32) *failingRestores {
			m := new(failingRestores)
			m.left.Store(failures)
			_, err := d.Node(0).Subscribe(deployedID, m)
			d.check(err)
			return m
		}
		subscribe(1)
		for range 30 {
			time.Sleep(100 * time.Millisecond)
			for _, c := range d.Node(0).Status().Conditions {
				if c.Severity == copycat.SeverityCritical {
					d.t.Fatalf("one failure raises %v", c)
				}
			}
		}
		m := subscribe(1000)
		if c := d.condition(copycat.ConditionProviderFailed); waitHealthy() == nil {
			d.t.Fatalf("the node is healthy with %v", c)
		}
		m.left.Store(0)
		d.check(waitHealthy())
	})
}
