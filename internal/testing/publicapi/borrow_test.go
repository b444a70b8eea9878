package publicapi

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"hash/crc32"
	"io"
	"math/rand/v2"
	"sync"
	"testing"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/internal/testing/long"
	"github.com/copycat-replication/copycat/internal/testing/virtual"
)

// largeChange returns random bytes that end with their checksum.
func largeChange(size int) []byte {
	change := make([]byte, size)
	_, _ = rand.NewChaCha8([32]byte{byte(size), byte(size >> 8)}).Read(change) // it never fails
	return binary.BigEndian.AppendUint32(change, crc32.ChecksumIEEE(change))
}

func isWhole(change []byte) bool {
	end := len(change) - 4
	return binary.BigEndian.Uint32(change[end:]) == crc32.ChecksumIEEE(change[:end])
}

// verifier counts changes, and checks each of them at the end of its call. It keeps all that it has got.
type verifier struct {
	t     *testing.T
	pause time.Duration // of each call

	mu    sync.Mutex
	count uint64
	kept  [][]byte
}

func (v *verifier) Apply(_ uint64, changes [][]byte) []any {
	time.Sleep(v.pause)
	v.mu.Lock()
	defer v.mu.Unlock()
	for _, change := range changes {
		if v.count++; !isWhole(change) {
			v.t.Errorf("change %d has other bytes than were proposed", v.count)
		}
	}
	v.kept = append(v.kept, changes...)
	return nil
}

func (v *verifier) Capture() (func(io.Writer) error, error) {
	count := v.count
	return func(w io.Writer) error { return binary.Write(w, binary.BigEndian, count) }, nil
}

func (v *verifier) Restore(from io.Reader) error {
	v.mu.Lock()
	defer v.mu.Unlock()
	v.count = 0
	if err := binary.Read(from, binary.BigEndian, &v.count); !errors.Is(err, io.EOF) {
		return err
	}
	return nil
}

// overwritten counts the kept changes whose buffers have been released.
func (v *verifier) overwritten() (n int) {
	v.mu.Lock()
	defer v.mu.Unlock()
	for _, change := range v.kept {
		if !isWhole(change) {
			n++
		}
	}
	return n
}

type borrowingVerifier struct{ *verifier }

func (borrowingVerifier) BorrowsChanges() {}

// batchingVerifier holds the changes of several reads of the log until one call.
type batchingVerifier struct{ borrowingVerifier }

func (v batchingVerifier) ApplyCommit(c copycat.Commit, changes [][]byte) []any {
	return v.Apply(c.First, changes)
}

func (v batchingVerifier) ApplyCommits(batch []copycat.CommitChanges) ([]any, error) {
	var changes [][]byte
	for _, entry := range batch {
		changes = append(changes, entry.Changes...)
	}
	return v.Apply(0, changes), nil
}

// borrowing is three nodes with one structure, whose buffers are overwritten when they are released.
type borrowing struct {
	*virtual.Cluster
	t *testing.T
}

func inBorrowingCluster(t *testing.T, test func(borrowing)) {
	virtual.Run(t, virtual.Options{Nodes: 3}, func(t *testing.T, c *virtual.Cluster) { test(borrowing{c, t}) })
}

func (c borrowing) check(err error) {
	c.t.Helper()
	if err != nil {
		c.t.Fatal(err)
	}
}

func (c borrowing) subscribe(node int, m copycat.StateMachine) *copycat.Subscription {
	c.t.Helper()
	sub, err := copycat.SubscribeWith(c.t.Context(), c.Node(node), copycat.NamedID("large"), m)
	c.check(err)
	c.check(sub.ReadBarrier(c.t.Context()))
	return sub
}

// write proposes changes of 20 to 320 KiB from four callers.
func (c borrowing) write(sub *copycat.Subscription, each int) {
	var callers sync.WaitGroup
	for caller := range 4 {
		callers.Go(func() {
			for i := range each {
				if _, err := sub.Propose(c.t.Context(), largeChange(20<<10+(caller+4*i)%16*20<<10+i)); err != nil {
					c.t.Error(err)
				}
				time.Sleep(time.Millisecond)
			}
		})
	}
	callers.Wait()
}

func TestSlowSubscribersGetWholeChangesWhileBuffersAreReused(t *testing.T) {
	long.Medium(t)
	t.Parallel()
	inBorrowingCluster(t, func(c borrowing) {
		var subs []*copycat.Subscription
		var owners, borrowers []*verifier
		for node := range 3 {
			owner, slow, batching := &verifier{t: c.t}, &verifier{t: c.t, pause: 5 * time.Millisecond}, &verifier{t: c.t, pause: 9 * time.Millisecond}
			owners, borrowers = append(owners, owner), append(borrowers, slow, batching)
			subs = append(subs, c.subscribe(node, owner), c.subscribe(node, borrowingVerifier{slow}), c.subscribe(node, batchingVerifier{borrowingVerifier{batching}}))
		}
		for node := range 3 {
			c.write(subs[3*node], 8)
		}
		for _, sub := range subs {
			c.check(sub.ReadBarrier(c.t.Context()))
			c.check(sub.Unsubscribe(c.t.Context()))
		}
		for node := range 3 {
			c.Shutdown(node) // which empties the cache
		}
		reused := 0
		for _, v := range borrowers {
			reused += v.overwritten()
		}
		if reused == 0 {
			c.t.Error("no buffer was reused")
		}
		for _, v := range owners {
			if v.count != 3*4*8 || v.overwritten() > 0 {
				c.t.Errorf("a subscriber that owns its %d changes has lost %d", v.count, v.overwritten())
			}
		}
	})
}

// Each node in turn misses changes, and gets them from a leader that has received them as a follower.
func TestCatchUpFromReusedBuffers(t *testing.T) {
	long.Medium(t)
	t.Parallel()
	inBorrowingCluster(t, func(c borrowing) {
		subs := make([]*copycat.Subscription, 3)
		for node := range subs {
			subs[node] = c.subscribe(node, borrowingVerifier{&verifier{t: c.t}})
		}
		for node := range subs {
			c.Crash(node)
			c.write(subs[(node+1)%3], 4)
			c.check(c.Start(node))
			var writer sync.WaitGroup
			writer.Go(func() { c.write(subs[(node+2)%3], 4) })
			subs[node] = c.subscribe(node, borrowingVerifier{&verifier{t: c.t}})
			writer.Wait()
		}
	})
}

func TestCallerMayReuseItsChangeAfterItsContextHasEnded(t *testing.T) {
	t.Parallel()
	inBorrowingCluster(t, func(c borrowing) {
		v := &verifier{t: c.t}
		sub := c.subscribe(0, borrowingVerifier{v})
		want := largeChange(64 << 10)
		change, gaveUp := bytes.Clone(want), 0
		for i := range 20 {
			ctx, cancel := context.WithTimeout(c.t.Context(), time.Duration(i*i)*10*time.Microsecond)
			_, err := sub.Propose(ctx, change)
			cancel()
			if errors.Is(err, copycat.ErrOutcomeUnknown) {
				gaveUp++
			} else if !errors.Is(err, context.DeadlineExceeded) {
				c.check(err)
			}
			change[0]++
			c.check(sub.ReadBarrier(c.t.Context()))
			copy(change, want)
		}
		if gaveUp == 0 {
			c.t.Error("no context has ended while its change was pending")
		}
	})
}
