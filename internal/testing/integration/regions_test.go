//go:build system

package integration

import (
	"bytes"
	"context"
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/archive"
	"github.com/copycat-replication/copycat/internal/node"
	"github.com/copycat-replication/copycat/internal/structure/backup"
	"github.com/copycat-replication/copycat/internal/structure/shardset"
	"github.com/copycat-replication/copycat/internal/testing/memstore"
	rig "github.com/copycat-replication/copycat/internal/testing/modelrig"
	"github.com/copycat-replication/copycat/internal/testing/virtual"
	"github.com/copycat-replication/copycat/structures/kv"
	"github.com/copycat-replication/copycat/structures/sharded"
	"github.com/copycat-replication/copycat/wal"
)

// Node i is in region i. The regions lie on a line, regionStep apart each way.
var regionNames = []string{"a", "b", "c", "d", "e"}

const (
	regionStep         = 10 * time.Millisecond
	regionReplaceAfter = 10 * time.Second
)

type regionCluster struct {
	*virtual.Cluster
	t *testing.T
}

func simulateRegions(t *testing.T, test func(*testing.T, regionCluster)) {
	t.Parallel()
	opt := virtual.Options{Nodes: len(regionNames), Tick: 10 * time.Second, Configure: func(i int, cfg *copycat.Config) {
		cfg.DataCenter, cfg.ReplaceAfter = regionNames[i], regionReplaceAfter
	}}
	virtual.Run(t, opt, func(t *testing.T, c *virtual.Cluster) {
		for far := range c.Len() {
			for near := range far {
				c.SetLatency(near, far, time.Duration(far-near)*regionStep)
			}
		}
		test(t, regionCluster{c, t})
	})
}

// listOf makes an option of a letter for each region.
func listOf(regions string) copycat.AllocationOption {
	return copycat.WithVoterDataCenters(strings.Split(regions, "")...)
}

// placementOf returns a structure's list and the sorted regions of its voters, as its leader has them.
func (c regionCluster) placementOf(id copycat.ID) (list, voters string) {
	for _, p := range c.Running() {
		if s, _ := p.Node.DataStructureStatus(&id); s.Role == "leader" && !s.Joint {
			return strings.Join(s.Options.VoterDataCenters, ""), strings.Join(voterCenters(p.Node.Status(), id.String()), "")
		}
	}
	return "", ""
}

func (c regionCluster) await(id *copycat.ID, wantList, wantVoters string) {
	c.t.Helper()
	for began := time.Now(); ; time.Sleep(500 * time.Millisecond) {
		list, voters := c.placementOf(*id)
		if list == wantList && voters == wantVoters {
			return
		}
		if time.Since(began) > 2*time.Minute {
			c.t.Fatalf("the list is %q and the voters are in %q, want %q and %q", list, voters, wantList, wantVoters)
		}
	}
}

// expectPutWithin checks that a put takes one round trip to the region that is so many steps away.
func (c regionCluster) expectPutWithin(m *kv.Map[int], steps int) {
	c.t.Helper()
	began := time.Now()
	rig.Must(m.Put(c.t.Context(), "k", 1))(c.t)
	if took, limit := time.Since(began), time.Duration(2*steps)*regionStep; took > limit+3*time.Millisecond {
		c.t.Errorf("a put took %v, and the round trip is %v", took, limit)
	}
}

func TestListedStructuresCommitNearbyFromTheFirstWrite(t *testing.T) {
	simulateRegions(t, func(t *testing.T, c regionCluster) {
		for _, name := range []string{"one", "two", "three", "four"} {
			m := rig.Must(kv.Open[int](t.Context(), c.Node(4), name, kv.WithPlacement(listOf("edcb"))))(t)
			c.expectPutWithin(m, 1)
			_, voters := c.placementOf(*copycat.NamedID(name))
			rig.Equal(t, voters, "cde")
		}
	})
}

func TestVoteLeavesALostRegionAndReturns(t *testing.T) {
	simulateRegions(t, func(t *testing.T, c regionCluster) {
		m, id := rig.Must(kv.Open[int](t.Context(), c.Node(0), "m", kv.WithPlacement(listOf("abce"))))(t), copycat.NamedID("m")
		c.await(id, "abce", "abc")
		c.Crash(1)
		c.await(id, "abce", "ace")
		c.expectPutWithin(m, 2)

		rig.Is(t, c.Start(1), nil)
		time.Sleep(regionReplaceAfter - time.Second)
		_, voters := c.placementOf(*id)
		rig.Equal(t, voters, "ace")
		c.await(id, "abce", "abc")
		c.expectPutWithin(m, 1)

		for i := range c.Len() {
			c.Crash(i)
		}
		for i := range c.Len() {
			rig.Is(t, c.Start(i), nil)
		}
		c.await(id, "abce", "abc")
		c.Crash(2) // the list still works after the restart
		c.await(id, "abce", "abe")
	})
}

// The new list moves the leader's own vote too, so a second leader has to finish the change.
func TestChangedListTakesEffectAtOnce(t *testing.T) {
	simulateRegions(t, func(t *testing.T, c regionCluster) {
		id := copycat.NamedID("m")
		rig.Is(t, c.Node(0).CreateDataStructure(t.Context(), id, listOf("abc")), nil)
		time.Sleep(2 * regionReplaceAfter)
		began := time.Now()
		rig.Is(t, c.Node(0).AlterDataStructure(t.Context(), id, listOf("edc")), nil)
		c.await(id, "edc", "cde")
		if took := time.Since(began); took >= regionReplaceAfter {
			t.Errorf("the votes have moved after %v", took)
		}
	})
}

func TestListedStructureQuiescesBesideAFullDisk(t *testing.T) {
	simulateRegions(t, func(t *testing.T, c regionCluster) {
		id := copycat.NamedID("m")
		c.FillDisk(1, 0)
		time.Sleep(regionReplaceAfter)
		rig.Is(t, c.Node(0).CreateDataStructure(t.Context(), id, listOf("abcd")), nil)
		time.Sleep(30 * time.Second)
		for range 70 { // the leader asks twice more in this time
			if s, _ := c.Node(0).DataStructureStatus(id); !s.Quiet || !strings.Contains(s.Waits, "disk full") {
				t.Fatalf("the %s is quiesced: %t, and waits for %q", s.Role, s.Quiet, s.Waits)
			}
			time.Sleep(2 * time.Second)
		}
		c.FreeDisk(1)
		c.await(id, "abcd", "abc")
	})
}

func TestCopiesOfAStructureKeepItsList(t *testing.T) {
	simulateRegions(t, func(t *testing.T, c regionCluster) {
		ctx, cc, store := t.Context(), c.Node(0), new(memstore.Store)
		archiving, stop := context.WithCancel(ctx)
		archived := rig.Go(func() (struct{}, error) { return struct{}{}, archive.Run(archiving, cc, store, archive.Options{}) })
		rig.Must(kv.Open[int](ctx, cc, "created", kv.WithPlacement(listOf("cde"))))(t)
		rig.Must(kv.Open[int](ctx, cc, "altered"))(t)
		time.Sleep(10 * time.Second) // so the archive has the alteration in its log
		rig.Is(t, cc.AlterDataStructure(ctx, copycat.NamedID("altered"), listOf("cde")), nil)
		time.Sleep(10 * time.Second)
		stop()
		rig.Is(t, rig.Err(archived()), context.Canceled)

		fromBackup, _ := takeBackup(t, cc, copycat.BackupOptions{})
		var fromArchive bytes.Buffer
		in := rig.Must(archive.Open(ctx, store, archive.Point{}))(t)
		rig.Is(t, errors.Join(rig.Err(fromArchive.ReadFrom(in)), in.Close()), nil)

		copies := []*copycat.ID{copycat.NamedID("imported")}
		rig.Is(t, copycat.CreateFromSnapshot(ctx, cc, copies[0], strings.NewReader("x"), 1, listOf("cde")), nil)
		for source, data := range map[string][]byte{"backup": fromBackup, "archive": fromArchive.Bytes()} {
			for _, name := range []string{"created", "altered"} {
				as, only := copycat.NamedID(name+" from the "+source), copycat.RestoreOptions{Structures: []copycat.ID{*copycat.NamedID(name)}}
				rig.Must(copycat.RestoreStructure(ctx, cc, bytes.NewReader(data), as, only))(t)
				copies = append(copies, as)
			}
		}
		for _, id := range copies {
			c.await(id, "cde", "cde")
		}

		for i := range c.Len() {
			c.Crash(i)
		}
		fresh := c.Add(func(_ int, cfg *copycat.Config) { cfg.DataCenter = "a" })
		target := backup.Target{FS: c.Disk(fresh), Cold: wal.NewMemCold(), Clock: node.SystemClock{}, Dir: c.Config(fresh).CopyCatDataDir}
		rig.Must(backup.Restore(ctx, bytes.NewReader(fromBackup), target, backup.RestoreOptions{}))(t)
		rig.Is(t, c.Start(fresh), nil)
		c.await(copycat.NamedID("created"), "cde", "a")
		c.await(copycat.NamedID("altered"), "cde", "a")
	})
}

func TestLaterShardsGetTheStoresList(t *testing.T) {
	simulateRegions(t, func(t *testing.T, c regionCluster) {
		ctx, cc := t.Context(), c.Node(0)
		store := rig.Must(sharded.Open[int](ctx, cc, "s", sharded.WithShards(1), sharded.WithPlacement(listOf("abc"))))(t)
		rig.Is(t, cc.AlterDataStructure(ctx, copycat.NamedID("s"), listOf("ade")), nil)
		rig.Must(store.AddShard(ctx))(t)
		for shard := range uint32(2) {
			c.await(new(shardset.ShardID("s", shard)), "ade", "ade")
		}
	})
}

func TestUnknownListedRegionIsNamed(t *testing.T) {
	simulateRegions(t, func(t *testing.T, c regionCluster) {
		id := copycat.NamedID("m")
		rig.Is(t, c.Node(0).CreateDataStructure(t.Context(), id, listOf("axbc")), nil)
		c.await(id, "axbc", "abc")
		namesIt := func(found copycat.Condition) bool {
			return found.Kind == copycat.ConditionUnknownDataCenter && strings.Contains(found.String(), `names ["x"]`)
		}
		waitStatus(t, c.Node(0), "the condition", func(s copycat.Status) bool { return slices.ContainsFunc(s.Conditions, namesIt) })
		rig.Is(t, c.Node(0).AlterDataStructure(t.Context(), id, listOf("abc")), nil)
		waitStatus(t, c.Node(0), "its end", func(s copycat.Status) bool { return !slices.ContainsFunc(s.Conditions, namesIt) })
	})
}
