//go:build system

package scale

import (
	"context"
	"encoding/binary"
	"errors"
	"io"
	"log/slog"
	"math/rand/v2"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/internal/testing/long"
	"github.com/copycat-replication/copycat/internal/testing/virtual"
)

// These tests hold hundreds of megabytes on simulated disks, so they do not run in parallel.

const mib = 1 << 20

// counter counts its changes. After the first one, its snapshot has a fixed size and does not compress.
type counter struct {
	size     int64
	changes  atomic.Uint64
	captures atomic.Int64
	sub      *copycat.Subscription
}

func (c *counter) Apply(_ uint64, changes [][]byte) []any {
	c.changes.Add(uint64(len(changes)))
	return nil
}

func (c *counter) Capture() (func(io.Writer) error, error) {
	changes := c.changes.Load()
	return func(w io.Writer) error {
		if changes == 0 {
			return nil
		}
		c.captures.Add(1)
		err := binary.Write(w, binary.BigEndian, changes)
		_, padErr := io.CopyN(w, rand.NewChaCha8([32]byte{}), c.size)
		return errors.Join(err, padErr)
	}, nil
}

func (c *counter) Restore(r io.Reader) error {
	var changes uint64
	if err := binary.Read(r, binary.BigEndian, &changes); err != nil && !errors.Is(err, io.EOF) {
		return err
	}
	c.changes.Store(changes)
	return nil
}

// simulateLarge runs a test with one node in each of so many sites.
func simulateLarge(t *testing.T, nodes int, configure func(*copycat.Config), test func(wan)) {
	virtual.Run(t, virtual.Options{Nodes: nodes, Tick: 30 * time.Second, Configure: func(i int, cfg *copycat.Config) {
		cfg.Logger, cfg.Profile, cfg.DataCenter = slog.New(slog.DiscardHandler), copycat.WAN, [...]string{"home", "near", "far"}[i]
		if configure != nil {
			configure(cfg)
		}
	}}, func(t *testing.T, c *virtual.Cluster) {
		for a := range nodes {
			for b := range a {
				c.SetLatency(a, b, continent.between(a, b)/2)
			}
		}
		time.Sleep(15 * time.Second)
		test(wan{c, t})
	})
}

func (w wan) openCounter(node int, name string, size int64) *counter {
	w.t.Helper()
	c := &counter{size: size}
	var err error
	c.sub, err = copycat.SubscribeWith(w.t.Context(), w.Node(node), copycat.NamedID(name), c, copycat.WithAllocation(copycat.WithPreferredDataCenter("home")))
	check(w.t, err)
	return c
}

// writeMiB writes changes of 1 MiB, four in a second. They compress to almost nothing on a link.
func (w wan) writeMiB(c *counter, count int) {
	w.t.Helper()
	for range count {
		check(w.t, c.sub.Send(w.t.Context(), make([]byte, mib)))
		time.Sleep(250 * time.Millisecond)
	}
}

// takeFirstSnapshot gives every node a snapshot of the counter's full size.
func (w wan) takeFirstSnapshot(c *counter) {
	w.t.Helper()
	w.writeMiB(c, 1)
	time.Sleep(80 * time.Second) // the other sites become voters
	check(w.t, copycat.TakeSnapshot(w.t.Context(), w.Node(home), tableID))
}

func (w wan) checkCount(c *counter, want uint64) {
	w.t.Helper()
	ctx, cancel := context.WithTimeout(w.t.Context(), 5*time.Minute)
	defer cancel()
	check(w.t, c.sub.ReadBarrier(ctx))
	if got := c.changes.Load(); got != want {
		w.t.Fatalf("the copy has %d of %d changes", got, want)
	}
}

// The snapshot falls due after 512 MiB of log, while only a stub provider is subscribed.
func TestLargeStateOutlastsAStubDuringAnOutage(t *testing.T) {
	long.Only(t)
	simulateLarge(t, 2, nil, func(w wan) {
		const size = 256 * mib
		first := w.openCounter(home, "table0", size) // so that the stub's node has the vote
		holder := w.openCounter(near, "table0", size)
		propose, commits, _, consume, err := w.Node(home).SubscribeToDataStructure(tableID, func() ([]byte, error) { return nil, nil })
		check(w.t, err)
		go func() {
			for change := range commits {
				if change == nil {
					_, _ = consume() // the stub keeps no copy
				}
			}
		}()
		check(w.t, first.sub.Unsubscribe(w.t.Context()))
		w.takeFirstSnapshot(holder)
		w.writeMiB(holder, 504)
		w.Kill(near)
		for range 40 {
			propose <- make([]byte, mib)
			time.Sleep(250 * time.Millisecond)
		}
		time.Sleep(5 * time.Minute) // until gossip has given up on the holder, and the stub has been asked
		if held := w.status(home).Snapshot; held != 1 {
			w.t.Fatalf("the stub's node holds a snapshot of %d changes", held)
		}
		check(w.t, w.Start(near))
		w.checkCount(w.openCounter(near, "table0", size), 545)
		w.await(5*time.Minute, "the returned copy's snapshot", func() bool { return w.status(near).Snapshot > 1 })
		w.checkCount(w.openCounter(near, "table0", size), 545)
	})
}

// The distant site skips a snapshot after 512 MiB of log, also across a restart. It fetches that snapshot when another
// structure's writes are about to push the log to the cold store.
func TestExtendedLogEndsBeforeTheColdStore(t *testing.T) {
	long.Only(t)
	simulateLarge(t, 2, nil, func(w wan) {
		const size = 300 * mib
		writer := w.openCounter(home, "table0", size)
		w.openCounter(near, "table0", size)
		w.takeFirstSnapshot(writer)
		shared := w.status(near).Snapshot
		w.writeMiB(writer, 560)
		w.Stop(near)
		check(w.t, w.Start(near))
		w.checkCount(w.openCounter(near, "table0", size), 561)
		time.Sleep(time.Minute)
		if w.status(home).Snapshot == shared || w.status(near).Snapshot != shared {
			w.t.Fatalf("the sites hold snapshots of %d and %d changes", w.status(home).Snapshot, w.status(near).Snapshot)
		}

		w.FillDisk(near, 3000*mib) // the WAL's limit falls to 1.7 GiB, and more as the disk fills
		other := w.openCounter(home, "other", 1)
		w.openCounter(near, "other", 1)
		for written := 0; w.status(near).Snapshot == shared; written += 32 {
			if written > 1024 {
				w.t.Fatal("the distant site keeps its extended log")
			}
			w.writeMiB(other, 32)
		}
		w.writeMiB(other, 256)
		if cold := w.metric(near, "copycat_log_cold_bytes"); cold > 0 {
			w.t.Errorf("%.0f bytes have moved to the cold store", cold)
		}
		_, err := copycat.Backup(w.t.Context(), w.Node(near), io.Discard, copycat.BackupOptions{})
		check(w.t, err)
	})
}

func TestPostponedSnapshotHasOneProducer(t *testing.T) {
	long.Only(t)
	simulateLarge(t, sites, nil, func(w wan) {
		const size, rounds = 34 * mib, 3
		var copies []*counter
		for node := range sites {
			copies = append(copies, w.openCounter(node, "table0", size))
		}
		w.takeFirstSnapshot(copies[home])
		w.writeMiB(copies[home], rounds*(2*size/mib+8))
		produced := int64(0)
		for _, c := range copies {
			produced += c.captures.Load()
		}
		if produced != 1+rounds {
			w.t.Errorf("%d snapshots were produced, want %d", produced, 1+rounds)
		}
	})
}

func TestSnapshotTransferContinuesAfterARestart(t *testing.T) {
	long.Medium(t)
	const size, bandwidth = 4 * mib, 256 << 10
	simulateLarge(t, sites, func(cfg *copycat.Config) {
		if cfg.SnapshotBytes = mib; cfg.DataCenter == "far" {
			cfg.SnapshotBandwidth = bandwidth
		}
	}, func(w wan) {
		writer := w.openCounter(home, "table0", size)
		w.openCounter(far, "table0", size)
		w.takeFirstSnapshot(writer)
		w.takeFirstSnapshot(writer) // the record now names a previous snapshot, whose file is soon removed
		time.Sleep(20 * time.Second)
		w.Stop(far)
		w.writeMiB(writer, 16)
		time.Sleep(time.Minute) // a last snapshot may reclaim the end of the log, and would replace the one in transfer
		newest := w.status(home).Snapshot
		received := func() float64 { return w.acrossSites(far, "copycat_dc_received_bytes_total") }
		check(w.t, w.Start(far))
		time.Sleep(size / bandwidth * time.Second * 3 / 4)
		if got := received(); got < size/2 || w.status(far).Snapshot > 2 {
			w.t.Fatalf("the transfer is not in its second half: %.0f bytes have arrived", got)
		}
		w.Stop(far)
		check(w.t, w.Start(far))
		w.checkCount(w.openCounter(far, "table0", size), 18)
		if got := received(); got > size*3/4 {
			w.t.Errorf("the site has received %.0f bytes after its restart; it began with a snapshot of %d changes, and holds one of %d",
				got, newest, w.status(far).Snapshot)
		}
	})
}

// metric returns the value of a node's series that has no labels.
func (w wan) metric(node int, name string) float64 {
	w.t.Helper()
	var metrics strings.Builder
	check(w.t, w.Node(node).WriteMetrics(&metrics))
	for line := range strings.Lines(metrics.String()) {
		if value, found := strings.CutPrefix(strings.TrimSpace(line), name+" "); found {
			n, err := strconv.ParseFloat(value, 64)
			check(w.t, err)
			return n
		}
	}
	w.t.Fatalf("node %d has no metric %s", node, name)
	return 0
}
