package archive_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/archive"
	"github.com/copycat-replication/copycat/internal/testing/memstore"
	"github.com/copycat-replication/copycat/internal/testing/virtual"
	"github.com/copycat-replication/copycat/structures/kv"
)

const second = time.Second

// rig is a cluster in virtual time, with a store.
type rig struct {
	*virtual.Cluster
	t      *testing.T
	store  *memstore.Store
	copies int

	timelineName string // for restores
}

func simulate(t *testing.T, nodes int, test func(*testing.T, *rig)) {
	t.Helper()
	simulateWith(t, virtual.Options{Nodes: nodes}, test)
}

func simulateWith(t *testing.T, opt virtual.Options, test func(*testing.T, *rig)) {
	t.Helper()
	opt.Tick = 5 * second
	virtual.Run(t, opt, func(t *testing.T, c *virtual.Cluster) {
		test(t, &rig{Cluster: c, t: t, store: &memstore.Store{PageSize: 100}})
	})
}

func (r *rig) must(err error) {
	r.t.Helper()
	if err != nil {
		r.t.Fatal(err)
	}
}

// archive runs an archiver on every process, until stop is called or the test ends.
func (r *rig) archive(opt archive.Options) (stop func()) {
	stop = sync.OnceFunc(r.Deploy(func(ctx context.Context, p *virtual.Process) {
		if err := archive.Run(ctx, p.Node, r.store, opt); !errors.Is(err, context.Canceled) && !errors.Is(err, copycat.ErrClosed) {
			r.t.Errorf("Run on node %d: %v", p.Index, err)
		}
	}))
	r.t.Cleanup(stop)
	return stop
}

// archiveOn runs one archiver.
func (r *rig) archiveOn(node int, store archive.Store, opt archive.Options) (stop func()) {
	ctx, cancel := context.WithCancel(context.Background())
	var running sync.WaitGroup
	cc := r.Node(node)
	running.Go(func() { _ = archive.Run(ctx, cc, store, opt) })
	stop = func() { cancel(); running.Wait() }
	r.t.Cleanup(stop)
	return stop
}

func (r *rig) openMap(cc copycat.CopyCat, name string, opts ...kv.Option) *kv.Map[string] {
	r.t.Helper()
	m, err := kv.Open[string](r.t.Context(), cc, name, opts...)
	r.must(err)
	return m
}

// counter writes 1, 2, 3 and so on to one key, and records when.
type counter struct {
	name            string
	m               *kv.Map[string]
	padding         int
	proposed, acked []time.Time
}

func (r *rig) counter(cc copycat.CopyCat, name string, opts ...kv.Option) *counter {
	return &counter{name: name, m: r.openMap(cc, name, opts...)}
}

// count writes a few times a second.
func (r *rig) count(c *counter, d time.Duration) {
	r.t.Helper()
	for end := time.Now().Add(d); time.Now().Before(end); time.Sleep(330 * time.Millisecond) {
		c.proposed = append(c.proposed, time.Now())
		_, err := c.m.Put(r.t.Context(), "n", strconv.Itoa(len(c.proposed))+strings.Repeat(" ", c.padding))
		r.must(err)
		c.acked = append(c.acked, time.Now())
	}
}

func before(times []time.Time, t time.Time) int {
	i, _ := slices.BinarySearchFunc(times, t.Add(1), time.Time.Compare)
	return i
}

// restore restores one structure under a new name, which it returns.
func (r *rig) restore(cc copycat.CopyCat, name string, at archive.Point) (string, error) {
	at.Structures, at.Timeline = []copycat.ID{*copycat.NamedID(name)}, r.timelineName
	in, err := archive.Open(r.t.Context(), r.store, at)
	if err != nil {
		return "", err
	}
	defer func() { r.must(in.Close()) }()
	if !at.Time.IsZero() && in.Time.After(at.Time) {
		r.t.Errorf("asked for %v, and got %v", at.Time, in.Time)
	}
	r.copies++
	as := fmt.Sprint("copy-", r.copies)
	_, err = copycat.RestoreStructure(r.t.Context(), cc, in, copycat.NamedID(as), copycat.RestoreOptions{Structures: at.Structures, Names: []string{as}})
	return as, err
}

// expect restores a counter, and checks both promises about its value.
func (r *rig) expect(cc copycat.CopyCat, c *counter, at time.Time) {
	r.t.Helper()
	as, err := r.restore(cc, c.name, archive.Point{Time: at})
	r.must(err)
	m := r.openMap(cc, as)
	e, err := m.Get(r.t.Context(), "n")
	if !errors.Is(err, kv.ErrNotFound) {
		r.must(err)
	}
	n, _ := strconv.Atoi(strings.TrimSpace(e.Value))
	if least, most := before(c.acked, at.Add(-3*second)), before(c.proposed, at); n < least || n > most {
		r.t.Errorf("%s at %v is %d, want %d to %d", c.name, at, n, least, most)
	}
	r.must(m.Close(r.t.Context()))
	r.must(cc.DeleteDataStructure(r.t.Context(), copycat.NamedID(as)))
}

func verify(ctx context.Context, store archive.Store, at archive.Point) (copycat.BackupInfo, error) {
	in, err := archive.Open(ctx, store, at)
	if err != nil {
		return copycat.BackupInfo{}, err
	}
	info, err := copycat.VerifyBackup(ctx, in, copycat.RestoreOptions{})
	return info, errors.Join(err, in.Close())
}

func (r *rig) verify(at time.Time) copycat.BackupInfo {
	r.t.Helper()
	info, err := verify(r.t.Context(), r.store, archive.Point{Time: at})
	r.must(err)
	return info
}

// timeline describes the only timeline.
func (r *rig) timeline() archive.Timeline {
	r.t.Helper()
	all, err := archive.Describe(r.t.Context(), r.store)
	r.must(err)
	if len(all) != 1 {
		r.t.Fatalf("%d timelines", len(all))
	}
	return all[0]
}

// warning returns the cause of a node's condition, or "".
func (r *rig) warning(node int, kind copycat.ConditionKind) string {
	for _, c := range r.Node(node).Status().Conditions {
		if c.Kind == kind {
			if c.Severity != copycat.SeverityWarning {
				r.t.Errorf("%v is no warning", c)
			}
			return c.Cause.Error()
		}
	}
	return ""
}

func (r *rig) expectNoWarnings() {
	r.t.Helper()
	for _, p := range r.Running() {
		if w := r.warning(p.Index, copycat.ConditionArchiveLagging) + r.warning(p.Index, copycat.ConditionArchiveFailed); w != "" {
			r.t.Errorf("node %d warns: %s", p.Index, w)
		}
	}
}

// metric returns -1 if there is no value.
func (r *rig) metric(node int, name string) float64 {
	var text strings.Builder
	r.must(r.Node(node).WriteMetrics(&text))
	_, rest, found := strings.Cut(text.String(), "\n"+name+" ")
	if !found {
		return -1
	}
	line, _, _ := strings.Cut(rest, "\n")
	value, err := strconv.ParseFloat(line, 64)
	r.must(err)
	return value
}

func (r *rig) failRequests(err error, ops ...memstore.Op) {
	r.store.SetHook(func(_ context.Context, op memstore.Op, _ string, do func() error) error {
		if len(ops) == 0 || slices.Contains(ops, op) {
			return err
		}
		return do()
	})
}

func as[E error](t *testing.T, err error) E {
	t.Helper()
	e, ok := errors.AsType[E](err)
	if !ok {
		t.Fatalf("got %v, want a %T", err, e)
	}
	return e
}

var _ io.ReadCloser = (*archive.Reader)(nil)
