package publicapi

import (
	"bytes"
	"context"
	"crypto/rand"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/internal/testing/long"
	rig "github.com/copycat-replication/copycat/internal/testing/modelrig"
	"github.com/copycat-replication/copycat/internal/testing/virtual"
	"github.com/copycat-replication/copycat/structures/kv"
)

// restoreCopy restores the map under another name, through the first node.
func (s *undoScene) restoreCopy(name string) {
	opt := copycat.RestoreOptions{Structures: []copycat.ID{*ordersID}}
	rig.Must(copycat.RestoreStructure(s.ctx, s.Node(0), bytes.NewReader(s.backup), copycat.NamedID(name), opt))(s.t)
}

// firstWrite returns how long a write has taken, and how many voters the map had by then.
func (s *undoScene) firstWrite(node int, name string) (took time.Duration, voters int) {
	began := time.Now()
	m := rig.Must(kv.Open[string](s.ctx, s.Node(node), name))(s.t)
	rig.Must(m.Put(s.ctx, "key", "first"))(s.t)
	took = time.Since(began)
	st, _ := s.Node(node).DataStructureStatus(copycat.NamedID(name))
	rig.Equal(s.t, st.Joint, false)
	rig.Is(s.t, m.Close(s.ctx), nil)
	return took, len(st.Voters)
}

func TestImportAcceptsNoWriteWithOneVoter(t *testing.T) {
	inUndoScene(t, virtual.Options{Nodes: 3}, nil, func(t *testing.T, s *undoScene) {
		for node := range 2 { // the leader, and a follower
			name := fmt.Sprint("copy", node)
			s.restoreCopy(name)
			if took, voters := s.firstWrite(node, name); voters != 3 || took > 3*time.Second {
				t.Errorf("node %d has written after %s, to %d voters", node, took, voters)
			}
		}
	})
}

func TestImportWaitsOnlyForVotersThatItCanGet(t *testing.T) {
	inUndoScene(t, virtual.Options{Nodes: 2}, nil, func(t *testing.T, s *undoScene) {
		s.restoreCopy("copy")
		if took, voters := s.firstWrite(0, "copy"); voters != 1 || took > time.Second {
			t.Errorf("the write has taken %s, with %d voters", took, voters)
		}
	})
}

// The snapshot takes longer to copy than the leader waits for a stalled copy. A client subscribes meanwhile.
func TestImportWaitsWhileItIsCopied(t *testing.T) {
	long.Medium(t)
	slow := func(i int, cfg *copycat.Config) { cfg.SnapshotBandwidth, cfg.NonVoting = 256<<10, i == 3 }
	inUndoScene(t, virtual.Options{Nodes: 4, Configure: slow}, nil, func(t *testing.T, s *undoScene) {
		state, id := make([]byte, 5<<20), copycat.NamedID("large")
		rig.Must(rand.Read(state))(t)
		rig.Is(t, copycat.CreateFromSnapshot(s.ctx, s.Node(0), id, bytes.NewReader(state), int64(len(state))), nil)
		began := time.Now()
		propose, commits, _, load, err := s.Node(3).SubscribeToDataStructure(id, func() ([]byte, error) { return state, nil })
		rig.Is(t, err, nil)
		defer close(propose)
		propose <- []byte("first")
		for <-commits == nil {
			rig.Must(load())(t)
		}
		st, _ := s.Node(0).DataStructureStatus(id)
		if took := time.Since(began); len(st.Voters) != 3 || took < 35*time.Second {
			t.Errorf("the write has taken %s, with %d voters", took, len(st.Voters))
		}
	})
}

func TestStalledImportOpensAndWaitsOnlyOnce(t *testing.T) {
	long.Medium(t)
	inUndoScene(t, virtual.Options{Nodes: 3}, nil, func(t *testing.T, s *undoScene) {
		s.FillDisk(2, 0)
		s.restoreCopy("copy")
		if took, voters := s.firstWrite(1, "copy"); voters != 1 || took < 30*time.Second || took > time.Minute {
			t.Errorf("the first write has taken %s, with %d voters", took, voters)
		}
		s.Stop(0)
		s.Restart(0)
		if took, _ := s.firstWrite(0, "copy"); took > 5*time.Second {
			t.Errorf("after a restart, a write has taken %s", took)
		}
	})
}

// The consumer starts to read only after Get.
func TestKeeperPublishesUnreadChannels(t *testing.T) {
	inUndoScene(t, virtual.Options{Nodes: 1}, nil, func(t *testing.T, s *undoScene) {
		kept := rig.Must(copycat.KeepOpen(s.ctx, s.Node(0), func(_ context.Context, cc copycat.CopyCat) (<-chan []byte, error) {
			propose, commits, _, _, err := cc.SubscribeToDataStructure(copycat.NamedID("changes"), func() ([]byte, error) { return nil, nil })
			if err == nil {
				propose <- []byte("opened")
			}
			return commits, err
		}))(t)
		old := rig.Must(kept.Get(s.ctx))(t)
		<-old
		s.takeBackup()
		rig.Must(copycat.ReplaceStructure(s.ctx, s.Node(0), bytes.NewReader(s.backup), copycat.NamedID("changes"), copycat.RestoreOptions{}))(t)
		ctx, cancel := context.WithTimeout(s.ctx, 3*time.Second)
		defer cancel()
		commits := rig.Must(kept.Get(ctx))(t)
		rig.Equal(t, commits != old, true)
		rig.Equal(t, string(<-commits), "opened")
		rig.Is(t, kept.Close(s.ctx), nil)
	})
}

// open loads the snapshot, and the consumer reads the commits only after Get.
func TestKeeperPublishesChannelsThatWereReadOnlyInOpen(t *testing.T) {
	inUndoScene(t, virtual.Options{Nodes: 1}, nil, func(t *testing.T, s *undoScene) {
		id := copycat.NamedID("changes")
		rig.Is(t, copycat.CreateFromSnapshot(s.ctx, s.Node(0), id, strings.NewReader("state"), int64(len("state"))), nil)
		kept := rig.Must(copycat.KeepOpen(s.ctx, s.Node(0), func(_ context.Context, cc copycat.CopyCat) (<-chan []byte, error) {
			propose, commits, _, load, err := cc.SubscribeToDataStructure(id, func() ([]byte, error) { return []byte("state"), nil })
			if err == nil {
				<-commits
				_, err = load()
				propose <- []byte("opened")
			}
			return commits, err
		}))(t)
		old := rig.Must(kept.Get(s.ctx))(t)
		<-old
		s.takeBackup()
		rig.Must(copycat.ReplaceStructure(s.ctx, s.Node(0), bytes.NewReader(s.backup), id, copycat.RestoreOptions{}))(t)
		ctx, cancel := context.WithTimeout(s.ctx, 3*time.Second)
		defer cancel()
		commits := rig.Must(kept.Get(ctx))(t)
		rig.Equal(t, commits != old, true)
		rig.Equal(t, string(<-commits), "opened")
		rig.Is(t, kept.Close(s.ctx), nil)
	})
}

// The loop has loaded the snapshot when open returns, and then takes seconds to decode it.
func TestKeeperWaitsForALoopThatDecodesALargeSnapshot(t *testing.T) {
	inUndoScene(t, virtual.Options{Nodes: 1}, nil, func(t *testing.T, s *undoScene) {
		id, state := copycat.NamedID("changes"), make([]byte, 4<<20)
		rig.Is(t, copycat.CreateFromSnapshot(s.ctx, s.Node(0), id, bytes.NewReader(state), int64(len(state))), nil)
		kept := rig.Must(copycat.KeepOpen(s.ctx, s.Node(0), func(_ context.Context, cc copycat.CopyCat) (*atomic.Bool, error) {
			propose, commits, _, load, err := cc.SubscribeToDataStructure(id, func() ([]byte, error) { return state, nil })
			if err != nil {
				return nil, err
			}
			<-commits
			_, err = load()
			propose <- []byte("opened")
			decoded := new(atomic.Bool)
			go func() {
				time.Sleep(3 * time.Second)
				decoded.Store(true)
				for commit := range commits {
					if commit == nil {
						_, _ = load() // the state stays the same
					}
				}
			}()
			return decoded, err
		}))(t)
		old := rig.Must(kept.Get(s.ctx))(t)
		time.Sleep(5 * time.Second)
		s.takeBackup()
		rig.Must(copycat.ReplaceStructure(s.ctx, s.Node(0), bytes.NewReader(s.backup), id, copycat.RestoreOptions{}))(t)
		decoded := rig.Must(kept.Get(s.ctx))(t)
		rig.Equal(t, decoded != old && decoded.Load(), true)
		rig.Is(t, kept.Close(s.ctx), nil)
	})
}
