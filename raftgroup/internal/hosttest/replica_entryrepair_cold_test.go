package hosttest_test

import (
	"context"
	"errors"
	"io"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/grouppb"
	"github.com/copycat-replication/copycat/internal/testing/long"
	"github.com/copycat-replication/copycat/internal/testing/rig"
	"github.com/copycat-replication/copycat/raftgroup"
	"github.com/copycat-replication/copycat/raftgroup/api"
	"github.com/copycat-replication/copycat/snapshot"
	"github.com/copycat-replication/copycat/wal"
)

// loseCold has what the victim's log holds go to its cold store, and loses that, while the victim is stopped.
func (r *rotten) loseCold() {
	r.T.Helper()
	log, err := wal.Open(wal.Options{FS: r.victim.FS, Dir: "wal", SegmentSize: 4 << 20, HotBytes: 1, Cold: r.victim.Cold})
	if err != nil {
		r.T.Fatal(err)
	}
	for more := true; more; {
		if more, err = log.Reclaim(); err != nil {
			r.T.Fatal(err)
		}
	}
	if err := log.Close(); err != nil {
		r.T.Fatal(err)
	}
	r.victim.Cold = wal.NewMemCold()
}

// TestReplicaWhoseColdStoreIsLost: more of a replica's log is gone than it would hold in memory. It
// gets all of it back on its disk, and goes on.
func TestReplicaWhoseColdStoreIsLost(t *testing.T) {
	long.Only(t)
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := newRotten(t, api.Options{})
		const large = 20
		for range large {
			r.first.sub.Propose() <- make([]byte, 1<<20)
		}
		r.Wait(time.Minute, "what is large", func() bool { return r.first.count() == large })
		r.propose(1)
		r.victim.Stop()
		r.loseCold()
		r.victim.Start()
		again := newJournal(t)
		again.subscribe(r.victim, api.SubscriptionConfig{Structure: rig.Structure(9)})
		r.propose(10)
		r.Wait(time.Minute, "a subscriber on the node whose cold store was lost has all", func() bool { return again.count() == r.first.count() })
		same(t, r.first, again)
		if n := r.victim.Cold.Len(); n < large {
			t.Errorf("%d entries are back", n)
		}
	})
}

// TestRepairAmidATransfer: a replica begins to fetch a snapshot, which takes minutes, and starts again then because of
// a rotten entry. It holds that snapshot when it has come.
func TestRepairAmidATransfer(t *testing.T) {
	long.Medium(t)
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := newRotten(t, api.Options{SnapshotEntries: 100})
		r.victim.Stop()
		net, tune := &faultyNet{}, r.Tune
		r.Tune = func(cfg *raftgroup.Config) {
			tune(cfg)
			net.Network, cfg.Network = cfg.Network, net
		}
		net.onFetch(func(context.Context, id.Node, grouppb.FetchRequest) (io.ReadCloser, error) {
			return nil, errors.New("the test says that it is busy")
		})
		r.victim.Start()
		held := func(n *rig.Node) (ref snapshot.Ref) {
			if g, here := n.Host.Group(rig.Structure(9)); here {
				ref = g.Status().Snapshot
			}
			return ref
		}
		r.propose(150)
		r.Wait(time.Minute, "a snapshot", func() bool { return held(r.leader).Index > 0 })
		time.Sleep(time.Second)
		announced := r.victim.Host.Groups()[0].Applied
		r.propose(10)
		time.Sleep(time.Second)
		r.rot()
		r.from.Store(announced + 1)
		r.victim.Stop()
		transfers := 0
		net.onFetch(func(ctx context.Context, to id.Node, req grouppb.FetchRequest) (io.ReadCloser, error) {
			if to == r.leader.ID { // only the last holder is awaited when it is slow
				return nil, errors.New("the test says that it is busy")
			}
			transfers++
			in, err := net.open(ctx, t, to, req)
			if err != nil {
				return nil, err
			}
			slow := 12
			return stream{readerFunc(func(p []byte) (int, error) {
				if slow--; slow >= 0 {
					time.Sleep(10 * time.Second)
					p = p[:1]
				}
				return in.Read(p)
			}), in}, nil
		})
		r.victim.Start()
		r.Wait(5*time.Minute, "the snapshot there", func() bool { return held(r.victim) == held(r.leader) })
		if transfers != 1 || r.hits.Load() == 0 {
			t.Errorf("%d transfers; %d times something rotten was read", transfers, r.hits.Load())
		}
	})
}

// TestManyReplicasWhoseColdStoreIsLost: a node has replicas of a hundred small structures, and lacks the log of all. They
// go on long before leaders would take them for lost, also where little may come in at a time.
func TestManyReplicasWhoseColdStoreIsLost(t *testing.T) {
	long.Only(t)
	t.Parallel()
	const more = 100
	synctest.Test(t, func(t *testing.T) {
		r := newRotten(t, api.Options{})
		for i := range uint64(more) {
			s := r.Born(rig.Structure(100+i), 3, api.Options{})
			subscribe(t, r.leader, api.SubscriptionConfig{Structure: s}).propose("a", 5)
		}
		time.Sleep(10 * time.Second)
		const large = 6 // what comes before that is not in the newest segment, which does not go to the cold store
		for range large {
			r.first.sub.Propose() <- make([]byte, 1<<20)
		}
		r.Wait(time.Minute, "what is large", func() bool { return r.first.count() == large })
		time.Sleep(10 * time.Second)
		r.victim.Stop()
		r.loseCold()
		tune := r.Tune
		r.Tune = func(cfg *raftgroup.Config) {
			tune(cfg)
			cfg.SnapshotBandwidth = 512 << 10
		}
		r.victim.Start()
		r.Wait(30*time.Second, "all replicas to go on", func() bool {
			all := r.victim.Host.Groups()
			return len(all) == 1+more && !slices.ContainsFunc(all, func(st api.GroupStatus) bool { return st.Failed || st.Applied == 0 })
		})
	})
}
