//go:build system

package integration

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/internal/testing/long"
	"github.com/copycat-replication/copycat/structures/kv"
)

// whyNotCompacted returns the cause of a node's condition log_not_compacted, or "".
func (c countingCluster) whyNotCompacted(node int) string {
	conditions := c.Node(node).Status().Conditions
	i := slices.IndexFunc(conditions, func(found copycat.Condition) bool { return found.Kind == copycat.ConditionLogNotCompacted })
	if i < 0 {
		return ""
	}
	return conditions[i].Cause.Error()
}

func (c countingCluster) awaitSnapshotOf(commits uint64, limit time.Duration) {
	c.t.Helper()
	c.await(limit, "a snapshot", func() bool { return c.status(0).Snapshot >= commits })
}

func TestEmptySnapshotWaitsForADeploy(t *testing.T) {
	long.Only(t)
	for name, before := range map[string]func(countingCluster, *countingReader) int64{
		"no snapshot": func(countingCluster, *countingReader) int64 { return 0 },
		"a snapshot with bytes": func(c countingCluster, writer *countingReader) int64 {
			writer.write(60, 1)
			c.awaitSnapshotOf(50, time.Minute)
			return 60
		},
		"an empty snapshot": func(c countingCluster, writer *countingReader) int64 {
			empty := c.subscribe(2, &countingReader{allowEmpty: true})
			defer close(empty.propose)
			time.Sleep(time.Second)
			writer.write(60, 0)
			c.awaitSnapshotOf(50, time.Minute)
			return 0
		},
	} {
		for stop, orderly := range map[string]bool{"unsubscribes": true, "crashes": false} {
			t.Run(name+"/"+stop, func(t *testing.T) {
				simulateCounting(t, 3, 50, func(c countingCluster) {
					service, writer := c.subscribe(1, new(countingReader)), c.subscribe(0, &countingReader{stub: true})
					time.Sleep(time.Second)
					count := before(c, writer)
					if orderly {
						close(service.propose)
						time.Sleep(5 * time.Second)
					}
					c.Crash(1)
					last := c.status(0).Snapshot
					writer.write(100, 120<<10)
					if time.Sleep(10 * time.Minute); c.status(0).Snapshot != last {
						c.t.Fatal("an empty snapshot has replaced the log")
					}
					c.check(c.Start(1))
					c.subscribe(1, new(countingReader))
					c.awaitSnapshotOf(last+1, time.Minute)
					c.checkStoredCount(2, count+100)
				})
			})
		}
	}
}

func TestEmptySnapshotWaitsForACopyThatWasSilentForAnHour(t *testing.T) {
	long.Only(t)
	simulateCounting(t, 3, 50, func(c countingCluster) {
		service, writer := c.subscribe(1, new(countingReader)), c.subscribe(0, &countingReader{stub: true})
		time.Sleep(time.Second)
		writer.write(60, 1)
		c.awaitSnapshotOf(50, time.Minute)
		service.pause.Store(int64(2 * time.Hour))
		writer.write(100, 1)
		time.Sleep(65 * time.Minute)
		c.Crash(1)
		time.Sleep(20 * time.Minute)
		c.check(c.Start(1))
		c.subscribe(1, new(countingReader))
		c.awaitSnapshotOf(100, time.Minute)
		c.checkStoredCount(2, 160)
	})
}

func TestEmptySnapshotIgnoresWritersWithoutAProvider(t *testing.T) {
	t.Parallel()
	simulateCounting(t, 1, 50, func(c countingCluster) {
		writer, err := copycat.SubscribeToDataStructureWith(c.t.Context(), c.Node(0), countedID, nil)
		c.check(err)
		(&countingReader{propose: writer.Proposals()}).write(199, 1)
		if time.Sleep(15 * time.Second); c.whyNotCompacted(0) != "" {
			c.t.Fatal("a short log raises the condition")
		}
		c.check(writer.Propose(c.t.Context(), []byte{1}))
		c.await(20*time.Second, "the condition", func() bool { return strings.Contains(c.whyNotCompacted(0), "no subscriber with a copy") })

		c.check(writer.Unsubscribe(c.t.Context()))
		c.subscribe(0, new(countingReader))
		c.awaitSnapshotOf(200, 10*time.Second)
	})
}

func TestStubErasesNothing(t *testing.T) {
	t.Parallel()
	for name, constant := range map[string][]byte{"nothing": nil, "an empty map": []byte("{}")} {
		t.Run(name, func(t *testing.T) {
			simulateCounting(t, 3, 50, func(c countingCluster) {
				service := c.subscribe(1, new(countingReader))
				time.Sleep(time.Second)
				first := c.subscribe(0, &countingReader{stub: true, constant: constant})
				first.write(60, 1)
				c.awaitSnapshotOf(50, 5*time.Second)
				close(first.propose)
				close(service.propose)
				time.Sleep(5 * time.Second)

				// This stub starts from a snapshot, and runs alone.
				last, writer := c.status(0).Snapshot, c.subscribe(0, &countingReader{stub: true, constant: constant})
				writer.write(60, 1)
				c.await(2*time.Second, "the condition", func() bool { return strings.Contains(c.whyNotCompacted(0), "AllowEmpty") })
				c.await(15*time.Second, "the condition elsewhere", func() bool { return c.whyNotCompacted(2) != "" })
				if err := copycat.TakeSnapshot(c.t.Context(), c.Node(0), countedID); !errors.Is(err, copycat.ErrNoSnapshot) || !strings.Contains(err.Error(), "AllowEmpty") {
					c.t.Errorf("TakeSnapshot returns %v", err)
				}
				time.Sleep(3 * time.Minute)
				if s := c.status(0); s.Snapshot != last || !s.Quiet || len(writer.errs) > 0 || writer.received.Load() != 120-int64(last) {
					c.t.Errorf("the snapshot has %d changes, the stub has got %d and %d errors; quiesced: %t", s.Snapshot, writer.received.Load(), len(writer.errs), s.Quiet)
				}

				c.subscribe(1, new(countingReader))
				c.awaitSnapshotOf(120, 10*time.Second)
				c.checkStoredCount(2, 120)
				if why := c.whyNotCompacted(0); why != "" {
					c.t.Errorf("the condition lasts: %s", why)
				}
			})
		})
	}
}

func TestEmptySnapshotWaitsForHours(t *testing.T) {
	long.Only(t)
	simulateCounting(t, 1, 50, func(c countingCluster) {
		c.subscribe(0, &countingReader{stub: true}).write(60, 1)
		time.Sleep(90 * time.Minute)
		c.subscribe(0, new(countingReader))
		c.checkStoredCount(0, 60)
	})
}

// sizedStream has no state, and says so.
type sizedStream struct{ statelessMachine }

func (sizedStream) StateSize() int64 { return 0 }

func TestSnapshotFollowsSoonOnceARefusedStateHasChanged(t *testing.T) {
	t.Parallel()
	simulateCounting(t, 1, 50, func(c countingCluster) {
		service := c.subscribe(0, new(countingReader))
		service.write(60, 0)
		if time.Sleep(20 * time.Minute); c.whyNotCompacted(0) == "" {
			c.t.Fatal("the unchanged state has not been refused")
		}
		service.write(60, 1)
		c.awaitSnapshotOf(60, 5*time.Second)
	})
}

func TestDeclaredStreamIsCompacted(t *testing.T) {
	t.Parallel()
	for name, subscribe := range map[string]func(countingCluster){
		"channels": func(c countingCluster) { c.subscribe(0, &countingReader{stub: true, allowEmpty: true}) },
		"a handle": func(c countingCluster) {
			c.follow(c.Node(0), copycat.AllowEmpty(func() ([]byte, error) { return nil, nil }))
		},
		"StateSize": func(c countingCluster) {
			_, err := c.Node(0).Subscribe(countedID, sizedStream{})
			c.check(err)
		},
	} {
		t.Run(name, func(t *testing.T) {
			simulateCounting(t, 1, 50, func(c countingCluster) {
				c.subscribe(0, &countingReader{stub: true}).write(60, 1)
				c.await(2*time.Second, "the condition", func() bool { return c.whyNotCompacted(0) != "" })
				subscribe(c)
				c.awaitSnapshotOf(60, 5*time.Second)
			})
		})
	}
}

// follow subscribes with a handle, and ignores what arrives.
func (c countingCluster) follow(cc copycat.CopyCat, provider copycat.SnapshotProvider) {
	ch, err := copycat.SubscribeToDataStructureWith(c.t.Context(), cc, countedID, provider)
	c.check(err)
	go func() {
		for range ch.Commits() {
			_, _ = ch.Snapshot() // fails unless a nil has come
			ch.Applied()
		}
	}()
}

func TestAllowEmptyFreesFullDisks(t *testing.T) {
	long.Medium(t)
	simulateCounting(t, 3, 50, func(c countingCluster) {
		writer := c.subscribe(0, &countingReader{stub: true})
		writer.write(60, 1)
		for node := range 3 {
			c.FillDisk(node, 256<<20) // the reserve takes three quarters
		}
		isFull := func() bool {
			return slices.ContainsFunc(c.Node(0).Status().Conditions, func(found copycat.Condition) bool { return found.Kind == copycat.ConditionDiskFull })
		}
		for !isFull() {
			writer.write(1, 1<<20)
			time.Sleep(time.Second)
		}
		if time.Sleep(2 * time.Minute); c.status(0).Snapshot > 0 {
			c.t.Fatal("a full disk has let an empty snapshot replace the log")
		}
		c.subscribe(1, &countingReader{stub: true, allowEmpty: true})
		c.awaitSnapshotOf(60, 10*time.Second)
		c.await(time.Minute, "free space", func() bool { return !isFull() })
	})
}

// storedFollower keeps only its position, as a tool that copies changes into a database might.
type storedFollower struct {
	statelessMachine
	position copycat.Position
}

func (f *storedFollower) AppliedPosition() (copycat.Position, error) { return f.position, nil }

func (*storedFollower) HasOwnData() (bool, error) { return false, nil }

func (*storedFollower) SavePosition(copycat.Position) error { return nil }

func (*storedFollower) ApplyCommit(copycat.Commit, [][]byte) []any { return nil }

func (*storedFollower) Capture() (func(io.Writer) error, error) {
	return func(w io.Writer) error { _, err := fmt.Fprint(w, time.Now()); return err }, nil
}

func TestFollowerOfAnotherKindErasesNothing(t *testing.T) {
	t.Parallel()
	changing := func() ([]byte, error) { return fmt.Append(nil, time.Now()), nil }
	for name, follow := range map[string]func(countingCluster, copycat.CopyCat, copycat.Position){
		"a handle": func(c countingCluster, cc copycat.CopyCat, _ copycat.Position) { c.follow(cc, changing) },
		"AllowEmpty": func(c countingCluster, cc copycat.CopyCat, _ copycat.Position) {
			c.follow(cc, copycat.AllowEmpty(changing))
		},
		"a state machine that resumes": func(c countingCluster, cc copycat.CopyCat, at copycat.Position) {
			_, err := cc.Subscribe(countedID, &storedFollower{position: at})
			c.check(err)
		},
	} {
		for _, hasSnapshot := range []bool{false, true} {
			t.Run(fmt.Sprint(name, "/", hasSnapshot), func(t *testing.T) {
				simulateCounting(t, 1, 50, func(c countingCluster) { checkFollowerErasesNothing(c, follow, hasSnapshot) })
			})
		}
	}
}

func checkFollowerErasesNothing(c countingCluster, follow func(countingCluster, copycat.CopyCat, copycat.Position), hasSnapshot bool) {
	ctx := c.t.Context()
	ring, err := copycat.NewKeyring(1, bytes.Repeat([]byte{1}, 32))
	c.check(err)
	cc, err := copycat.Encrypted(c.Node(0), ring)
	c.check(err)
	put := func(key string) copycat.Position {
		m, err := kv.Open[int](ctx, cc, "counted")
		c.check(err)
		_, err = m.Put(ctx, key, 1)
		c.check(err)
		if hasSnapshot && key == "first" {
			c.check(copycat.TakeSnapshot(ctx, cc, countedID))
		}
		if _, err := m.Get(ctx, "first"); err != nil {
			c.t.Fatalf("the map has lost its first key: %v", err)
		}
		defer func() { c.check(m.Close(ctx)) }()
		return m.Position()
	}
	put("first")
	follow(c, cc, put("second"))
	time.Sleep(time.Second)
	if err := copycat.TakeSnapshot(ctx, cc, countedID); !errors.Is(err, copycat.ErrNoSnapshot) || !strings.Contains(err.Error(), "another kind") {
		c.t.Errorf("TakeSnapshot returns %v", err)
	}
	put("third")
}

// A writer's empty base has no kind, and a follower that keeps up loads no snapshot.
func TestFollowerThatLoadedNothingErasesNoTypedMachine(t *testing.T) {
	t.Parallel()
	simulateCounting(t, 1, 50, func(c countingCluster) {
		ctx, cc := c.t.Context(), c.Node(0)
		writer, err := copycat.SubscribeToDataStructureWith(ctx, cc, countedID, nil)
		c.check(err)
		c.check(writer.Propose(ctx, []byte("1")))
		sum := copycat.TypedMachine[int, int, int]{Apply: func(sum *int, n int, _ copycat.Commit) int { *sum += n; return *sum }}
		first, err := sum.Subscribe(ctx, cc, countedID)
		c.check(err)
		c.check(first.ReadBarrier(ctx))
		c.follow(cc, func() ([]byte, error) { return fmt.Append(nil, time.Now()), nil })
		time.Sleep(time.Second)
		c.check(copycat.TakeSnapshot(ctx, cc, countedID)) // asks the oldest copy
		c.check(first.Unsubscribe(ctx))

		c.check(writer.Propose(ctx, []byte("2")))
		if err := copycat.TakeSnapshot(ctx, cc, countedID); !errors.Is(err, copycat.ErrNoSnapshot) || !strings.Contains(err.Error(), "another kind") {
			c.t.Fatalf("TakeSnapshot returns %v", err)
		}
		second, err := sum.Subscribe(ctx, cc, countedID)
		c.check(err)
		if got, err := second.Propose(ctx, 4); got != 7 || err != nil {
			c.t.Errorf("the sum is %d, %v; want 7", got, err)
		}
	})
}
