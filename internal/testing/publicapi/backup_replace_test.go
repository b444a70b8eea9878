package publicapi

import (
	"bytes"
	"context"
	"errors"
	"io"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/internal/testing/long"
	rig "github.com/copycat-replication/copycat/internal/testing/modelrig"
	"github.com/copycat-replication/copycat/internal/testing/virtual"
	"github.com/copycat-replication/copycat/structures/kv"
	"github.com/copycat-replication/copycat/structures/sharded"
)

var ordersID = copycat.NamedID("orders")

// undoScene has a map whose key is "good" in the backup and "bad" in the cluster. The last node keeps it open.
type undoScene struct {
	*virtual.Cluster
	t      *testing.T
	ctx    context.Context
	orders *copycat.Keeper[*kv.Map[string]]
	backup []byte
}

func inUndoScene(t *testing.T, opt virtual.Options, ring *copycat.Keyring, test func(*testing.T, *undoScene)) {
	t.Parallel()
	virtual.Run(t, opt, func(t *testing.T, c *virtual.Cluster) {
		ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
		defer cancel()
		s := &undoScene{Cluster: c, t: t, ctx: ctx}
		cc := c.Node(opt.Nodes - 1)
		if ring != nil {
			cc = rig.Must(copycat.Encrypted(cc, ring))(t)
		}
		s.orders = rig.Must(copycat.KeepOpen(ctx, cc, func(ctx context.Context, cc copycat.CopyCat) (*kv.Map[string], error) {
			return kv.Open[string](ctx, cc, "orders")
		}))(t)
		s.put("good")
		s.takeBackup()
		s.put("bad")
		rig.Is(t, cc.WaitHealthy(ctx), nil)
		test(t, s)
	})
}

func (s *undoScene) takeBackup() {
	var file bytes.Buffer
	rig.Must(copycat.Backup(s.ctx, s.Node(0), &file, copycat.BackupOptions{}))(s.t)
	s.backup = file.Bytes()
}

func (s *undoScene) put(value string) {
	s.t.Helper()
	rig.Must(rig.Must(s.orders.Get(s.ctx))(s.t).Put(s.ctx, "key", value))(s.t)
}

// value returns what the program reads, or "deleted".
func (s *undoScene) value() string {
	s.t.Helper()
	ctx, cancel := context.WithTimeout(s.ctx, time.Minute)
	defer cancel()
	for {
		m, err := s.orders.Get(ctx)
		if errors.Is(err, copycat.ErrDeleted) {
			return "deleted"
		}
		rig.Is(s.t, err, nil)
		if e, err := m.Get(ctx, "key"); !errors.Is(err, copycat.ErrDeleted) {
			rig.Is(s.t, err, nil)
			return e.Value
		}
	}
}

func (s *undoScene) replace(cc copycat.CopyCat, from io.Reader) error {
	return rig.Err(copycat.ReplaceStructure(s.ctx, cc, from, ordersID, copycat.RestoreOptions{}))
}

func (s *undoScene) undo(node int) error { return s.replace(s.Node(node), bytes.NewReader(s.backup)) }

// then returns the backup, and calls f when the reader reaches its last byte.
func (s *undoScene) then(f func()) io.Reader {
	last := len(s.backup) - 1
	return io.MultiReader(bytes.NewReader(s.backup[:last]), hook(f), bytes.NewReader(s.backup[last:]))
}

type hook func()

func (h hook) Read([]byte) (int, error) {
	h()
	return 0, io.EOF
}

func TestReplaceRefusesBeforeItDeletes(t *testing.T) {
	inUndoScene(t, virtual.Options{Nodes: 3}, nil, func(t *testing.T, s *undoScene) {
		cc, before := s.Node(0), rig.Must(s.orders.Get(s.ctx))(t)
		for _, at := range []int{0, 10, len(s.backup) / 2, len(s.backup) - 1} {
			rig.Is(t, s.replace(cc, bytes.NewReader(s.backup[:at])), copycat.ErrBackupCorrupt)
			flipped := slices.Clone(s.backup)
			flipped[max(at, 20)] ^= 1
			rig.Is(t, s.replace(cc, bytes.NewReader(flipped)), copycat.ErrBackupCorrupt)
		}
		rig.Is(t, s.replace(cc, nil), copycat.ErrConfig)
		replace := func(ctx context.Context, target *copycat.ID, sources ...copycat.ID) error {
			return rig.Err(copycat.ReplaceStructure(ctx, cc, bytes.NewReader(s.backup), target, copycat.RestoreOptions{Structures: sources}))
		}
		typo := copycat.NamedID("odrers")
		rig.Is(t, replace(s.ctx, nil), copycat.ErrMalformedID)
		rig.Is(t, replace(s.ctx, ordersID, *typo), copycat.ErrUnknownStructure)
		rig.Is(t, replace(s.ctx, typo, *ordersID), copycat.ErrUnknownStructure)
		rig.Is(t, replace(s.ctx, ordersID, *ordersID, *typo), copycat.ErrConfig)
		interrupted, cancel := context.WithCancel(s.ctx)
		rig.Is(t, rig.Err(copycat.ReplaceStructure(interrupted, cc, s.then(cancel), ordersID, copycat.RestoreOptions{})), context.Canceled)

		err := rig.Err(copycat.RestoreStructure(s.ctx, cc, bytes.NewReader(s.backup), ordersID, copycat.RestoreOptions{}))
		rig.Is(t, err, copycat.ErrExists)
		rig.Equal(t, strings.Contains(err.Error(), "-as") && strings.Contains(err.Error(), "-replace"), true)

		rig.Equal(t, s.value(), "bad")
		rig.Equal(t, rig.Must(s.orders.Get(s.ctx))(t) == before, true)
		rig.Equal(t, len(cc.Status().Structures), 2)
	})
}

func TestReplaceRefusesAShardedStore(t *testing.T) {
	inUndoScene(t, virtual.Options{Nodes: 1}, nil, func(t *testing.T, s *undoScene) {
		store := rig.Must(sharded.Open[int](s.ctx, s.Node(0), "store", sharded.WithShards(1)))(t)
		rig.Must(store.Put(s.ctx, "key", 7))(t)
		s.takeBackup()
		for _, names := range [][2]string{{"store", "store"}, {"store/shard/0", "store/shard/0"}, {"store", "orders"}, {"orders", "store"}, {"store/shard/0", "orders"}} {
			opt := copycat.RestoreOptions{Structures: []copycat.ID{*copycat.NamedID(names[0])}, AllowIncomplete: true}
			rig.Is(t, rig.Err(copycat.ReplaceStructure(s.ctx, s.Node(0), bytes.NewReader(s.backup), copycat.NamedID(names[1]), opt)), errors.ErrUnsupported)
		}
		rig.Equal(t, s.value(), "bad")
		e, _, err := store.Get(s.ctx, "key", copycat.Linearizable)
		rig.Is(t, err, nil)
		rig.Equal(t, e.Value, 7)
		rig.Is(t, store.Close(s.ctx), nil)
	})
}

// A deletion commits on full disks, so it must not begin unless the adoption can follow.
func TestReplaceOnFullDisks(t *testing.T) {
	long.Medium(t)
	inUndoScene(t, virtual.Options{Nodes: 3}, nil, func(t *testing.T, s *undoScene) {
		for _, full := range [][]int{{0}, {1, 2}, {0, 1, 2}} {
			fill := func() {
				for _, i := range full {
					s.FillDisk(i, 0)
				}
				time.Sleep(5 * time.Second)
			}
			for _, late := range []bool{false, true} {
				from := s.then(fill)
				if !late {
					fill()
				}
				err := s.replace(s.Node(0), from)
				for _, i := range full {
					s.FreeDisk(i)
				}
				time.Sleep(10 * time.Second)
				want := "bad"
				if err == nil {
					want = "good"
				}
				if got := s.value(); got != want {
					t.Fatalf("full disks %v, late %v: the value is %q after %v", full, late, got, err)
				}
				if full[0] == 0 {
					rig.Is(t, err, copycat.ErrDiskFull)
				}
				s.put("bad")
			}
		}
	})
}

func TestReplaceWithoutAQuorumChangesNothing(t *testing.T) {
	long.Medium(t)
	inUndoScene(t, virtual.Options{Nodes: 3}, nil, func(t *testing.T, s *undoScene) {
		err := s.replace(s.Node(0), s.then(func() { s.Isolate(0) }))
		rig.Is(t, err, copycat.ErrCatalogUnavailable)
		rig.Equal(t, errors.Is(err, copycat.ErrOutcomeUnknown), false)
		s.Heal()
		time.Sleep(time.Minute)
		rig.Equal(t, s.value(), "bad")
	})
}

func TestConcurrentReplacements(t *testing.T) {
	inUndoScene(t, virtual.Options{Nodes: 3}, nil, func(t *testing.T, s *undoScene) {
		other := rig.Go(func() (struct{}, error) { return struct{}{}, s.undo(1) })
		errs := []error{s.undo(0), rig.Err(other())}
		if !slices.Contains(errs, nil) || !errors.Is(errors.Join(errs...), copycat.ErrExists) {
			t.Errorf("the calls have returned %v", errs)
		}
		rig.Equal(t, s.value(), "good")

		// A slow call spares the result of a later one, with the writes since.
		rig.Is(t, s.replace(s.Node(0), s.then(func() {
			rig.Is(t, s.undo(1), nil)
			rig.Equal(t, s.value(), "good")
			s.put("newer")
		})), copycat.ErrExists)
		rig.Equal(t, s.value(), "newer")
	})
}

// The node crashes a little later in each round, until the call has returned by then.
func TestCrashAtEachStepOfAReplacement(t *testing.T) {
	long.Medium(t)
	inUndoScene(t, virtual.Options{Nodes: 3}, nil, func(t *testing.T, s *undoScene) {
		outcomes := map[string]int{}
		for delay, finished := time.Duration(0), false; !finished; delay += time.Millisecond {
			call := rig.Go(func() (struct{}, error) { return struct{}{}, s.undo(0) })
			time.Sleep(delay)
			s.Crash(0)
			finished = rig.Err(call()) == nil
			rig.Is(t, s.Start(0), nil)
			time.Sleep(5 * time.Second)
			got := s.value()
			outcomes[got]++
			if finished {
				rig.Equal(t, got, "good")
			}
			if got != "good" {
				rig.Is(t, s.undo(0), nil)
				rig.Equal(t, s.value(), "good")
			}
			s.put("bad")
			rig.Is(t, s.Node(0).WaitHealthy(s.ctx), nil)
		}
		t.Log(outcomes)
		if len(outcomes) != 3 || outcomes["bad"] == 0 || outcomes["deleted"] == 0 {
			t.Errorf("the crashes have left %v", outcomes)
		}
		time.Sleep(3 * time.Minute)
		rig.Equal(t, len(s.Node(0).Status().Structures), 2) // no import is left
	})
}

func TestReplaceOfAnEncryptedStructure(t *testing.T) {
	ring := rig.Must(copycat.NewKeyring(1, bytes.Repeat([]byte{1}, 32)))(t)
	inUndoScene(t, virtual.Options{Nodes: 3}, ring, func(t *testing.T, s *undoScene) {
		rotated := rig.Must(copycat.NewKeyring(2, bytes.Repeat([]byte{2}, 32)))(t)
		rig.Is(t, s.replace(rig.Must(copycat.Encrypted(s.Node(0), rotated))(t), bytes.NewReader(s.backup)), copycat.ErrKeyMissing)
		rig.Equal(t, s.value(), "bad")

		rig.Is(t, s.undo(0), nil) // this node has no keyring
		rig.Equal(t, s.value(), "good")
		rig.Is(t, rig.Err(kv.Open[string](s.ctx, s.Node(1), "orders")), copycat.ErrKeyMissing)
	})
}

func TestReplacementReachesTheStandby(t *testing.T) {
	long.Medium(t)
	sites := func(i int, cfg *copycat.Config) { cfg.DataCenter = []string{"oslo", "rome"}[i/2] }
	inUndoScene(t, virtual.Options{Nodes: 4, Configure: sites}, nil, func(t *testing.T, s *undoScene) {
		rig.Is(t, copycat.SetPrimaryDataCenter(s.ctx, s.Node(0), "oslo"), nil)
		for _, through := range []int{2, 0} {
			s.put("bad")
			rig.Is(t, s.undo(through), nil)
			st, _ := s.Node(through).DataStructureStatus(ordersID)
			rig.Equal(t, len(st.Voters) >= 3, true)
			rig.Equal(t, s.value(), "good")
		}
		rig.Is(t, copycat.AwaitStandby(s.ctx, s.Node(0), ordersID), nil)
		time.Sleep(10 * time.Second)
		s.Crash(0)
		s.Crash(1)
		time.Sleep(10 * time.Second)
		rig.Must(copycat.Promote(s.ctx, s.Node(2), copycat.PromoteOptions{}))(t)
		time.Sleep(5 * time.Second)
		rig.Equal(t, s.value(), "good")
	})
}
