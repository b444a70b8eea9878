package main

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"testing"

	"go.etcd.io/etcd/api/v3/mvccpb"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/bench/internal/load"
	"github.com/copycat-replication/copycat/copycattest"
	"github.com/copycat-replication/copycat/structures/kv"
)

// TestMapAgreesWithEtcd sends the same random calls to structures/kv and to etcd. Values, revisions,
// versions, previous entries, verdicts, leases and watch events must all be equal.
func TestMapAgreesWithEtcd(t *testing.T) {
	nodes := copycattest.StartCluster(t, 3, func(c *copycat.Config) { c.SnapshotEntries = 200 }).Nodes
	for seed := range uint64(5) {
		t.Run(fmt.Sprint("seed=", seed), func(t *testing.T) {
			p := &pair{T: t, random: rand.New(rand.NewPCG(seed, 0))}
			system, err := (&settings{snapshot: 10_000}).open(t.Context(), t.TempDir(), load.New(load.Plan{Nodes: 1, Structures: 1, Payload: load.HeaderBytes}))
			p.check(err)
			defer func() { p.check(system.Close()) }()
			p.etcd = system.(*cluster).members[0].client
			steps := []func(){
				p.put, p.put, p.put, p.delete, p.deleteRange, p.list, p.list, p.swap, p.swap,
				p.grant, p.attach, p.attach, p.attach, p.keepLease, p.renew, p.revoke,
			}
			for _, node := range nodes { // later handles start from a snapshot
				p.ours, err = kv.Open[string](t.Context(), node, t.Name())
				p.check(err)
				for range 5 {
					for range 100 {
						steps[p.random.IntN(len(steps))]()
					}
					p.watch()
				}
			}
		})
	}
}

type pair struct {
	*testing.T
	random *rand.Rand
	ours   *kv.Map[string]
	etcd   *clientv3.Client
	leases []leasePair
}

type entry = kv.Entry[string]

// revisionOf converts etcd's revisions, which start at 1 for an empty store.
func revisionOf(revision int64) uint64 { return uint64(revision - 1) }

func entriesOf(kvs ...*mvccpb.KeyValue) (out []entry) {
	for _, e := range kvs {
		if e != nil && e.Version > 0 {
			out = append(out, entry{
				Key: string(e.Key), Value: string(e.Value),
				Revision: revisionOf(e.ModRevision), CreateRevision: revisionOf(e.CreateRevision), Version: uint64(e.Version),
			})
		}
	}
	return out
}

func listOf(e *entry) []entry {
	if e == nil || e.Key == "" {
		return nil
	}
	plain := *e
	plain.Lease = 0 // the IDs differ, so renew compares each lease's keys
	return []entry{plain}
}

func (p *pair) check(errs ...error) {
	p.Helper()
	if err := errors.Join(errs...); err != nil {
		p.Fatal(err)
	}
}

func (p *pair) agree(ours, theirs []entry, revision uint64, theirRevision int64) {
	p.Helper()
	if !slices.Equal(ours, theirs) || revision != revisionOf(theirRevision) {
		p.Fatalf("kv: %+v at %d\netcd: %+v at %d", ours, revision, theirs, revisionOf(theirRevision))
	}
}

func (p *pair) agreeOnWrite(r kv.Result[string], revision int64, previous ...*mvccpb.KeyValue) {
	p.Helper()
	e, _ := r.Previous() // zero if there is none
	p.agree(listOf(&e), entriesOf(previous...), r.Revision, revision)
}

func (p *pair) key() string {
	key := make([]byte, 1+p.random.IntN(3))
	for i := range key {
		key[i] = "\x01a\xff"[p.random.IntN(3)]
	}
	return string(key)
}

// span returns the same keys in each system's own terms.
func (p *pair) span() (kv.Span, []clientv3.OpOption) {
	switch a, b := p.key(), p.key(); p.random.IntN(3) {
	case 0:
		return kv.Key(a), nil
	case 1:
		return kv.Prefix(a), []clientv3.OpOption{clientv3.WithPrefix()}
	default:
		s := kv.Span{Start: min(a, b), End: max(a, b) + "a"}
		return s, []clientv3.OpOption{clientv3.WithRange(s.End)}
	}
}

func (p *pair) put() { p.putKey(p.key()) }

func (p *pair) putKey(key string) uint64 {
	value := strconv.Itoa(p.random.IntN(200))[1:] // sometimes empty
	ours, err := p.ours.Put(p.Context(), key, value)
	theirs, theirErr := p.etcd.Put(p.Context(), key, value, clientv3.WithPrevKV())
	p.check(err, theirErr)
	p.agreeOnWrite(ours, theirs.Header.Revision, theirs.PrevKv)
	return ours.Revision
}

func (p *pair) delete() {
	key := p.key()
	ours, err := p.ours.Delete(p.Context(), key)
	theirs, theirErr := p.etcd.Delete(p.Context(), key, clientv3.WithPrevKV())
	p.check(err, theirErr)
	p.agreeOnWrite(ours, theirs.Header.Revision, theirs.PrevKvs...)
}

func (p *pair) deleteRange() {
	span, opts := p.span()
	ours, err := p.ours.DeleteRange(p.Context(), span)
	theirs, theirErr := p.etcd.Delete(p.Context(), span.Start, opts...)
	p.check(err, theirErr)
	if int64(ours) != theirs.Deleted {
		p.Fatalf("%q: kv deleted %d keys, etcd %d", span, ours, theirs.Deleted)
	}
}

func (p *pair) list() {
	span, opts := p.span()
	view, err := p.ours.View(p.Context())
	p.check(err)
	entries := view.Range(span)
	if p.random.IntN(2) == 0 {
		entries, opts = view.Backward(span), append(opts, clientv3.WithSort(clientv3.SortByKey, clientv3.SortDescend))
	}
	var ours []entry
	for e, err := range entries {
		p.check(err)
		ours = append(ours, listOf(&e)...)
	}
	theirs, err := p.etcd.Get(p.Context(), span.Start, opts...)
	p.check(err)
	p.agree(ours, entriesOf(theirs.Kvs...), view.Revision(), theirs.Header.Revision)
}

func (p *pair) swap() {
	key := p.key()
	e, _ := p.ours.Get(p.Context(), key) // zero if there is none
	expected := []uint64{0, e.Revision, e.CreateRevision, e.Revision + 1}[p.random.IntN(4)]
	theirExpected := int64(expected)
	if expected != 0 {
		theirExpected++
	}
	ours, err := p.ours.CompareAndSwap(p.Context(), key, expected, "swapped")
	theirs, theirErr := p.etcd.Txn(p.Context()).If(clientv3.Compare(clientv3.ModRevision(key), "=", theirExpected)).
		Then(clientv3.OpPut(key, "swapped", clientv3.WithPrevKV())).Commit()
	p.check(theirErr)
	if theirs.Succeeded {
		p.check(err)
		p.agreeOnWrite(ours, theirs.Header.Revision, theirs.Responses[0].GetResponsePut().PrevKv)
	} else if !errors.Is(err, kv.ErrConflict) {
		p.Fatalf("etcd refused to swap %q at %d, kv returned %v", key, expected, err)
	}
}

// watch compares the events from a random revision up to a put that marks the end.
func (p *pair) watch() {
	span, opts := p.span()
	end := p.putKey(span.Start)
	from := 1 + p.random.Uint64N(end)
	ctx, cancel := context.WithTimeout(p.Context(), startTimeout)
	defer cancel()
	responses := p.etcd.Watch(ctx, span.Start, append(opts, clientv3.WithRev(int64(from)+1), clientv3.WithPrevKV())...)
	var pending []*clientv3.Event
	for ours, err := range p.ours.Watch(ctx, span, from) {
		p.check(err)
		for len(pending) == 0 {
			r := <-responses
			p.check(r.Err(), ctx.Err())
			pending = r.Events
		}
		theirs := pending[0]
		pending = pending[1:]
		if !strings.EqualFold(ours.Type.String(), theirs.Type.String()) || ours.Key != string(theirs.Kv.Key) {
			p.Fatalf("kv: %+v\netcd: %+v", ours, theirs)
		}
		p.agree(listOf(ours.Old), entriesOf(theirs.PrevKv), ours.Revision, theirs.Kv.ModRevision)
		p.agree(listOf(ours.New), entriesOf(theirs.Kv), ours.Revision, theirs.Kv.ModRevision)
		if ours.Revision == end {
			return
		}
	}
}
