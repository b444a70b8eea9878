package publicapi

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"reflect"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/internal/testing/rig"
	"github.com/copycat-replication/copycat/raftgroup"
	engine "github.com/copycat-replication/copycat/raftgroup/api"
)

// virtualCluster is three engines with one structure, on an in-memory network and in virtual time.
type virtualCluster struct {
	*rig.Cluster
	id copycat.ID
}

func inVirtualCluster(t *testing.T, snapshotEntries uint64, test func(*testing.T, virtualCluster)) {
	synctest.Test(t, func(t *testing.T) { test(t, newVirtualCluster(t, snapshotEntries)) })
}

func newVirtualCluster(t *testing.T, snapshotEntries uint64) virtualCluster {
	c := rig.New(t, 3, 1)
	c.Tune = func(cfg *raftgroup.Config) { cfg.CompactionTail = 1 }
	return virtualCluster{c, c.Born(rig.Structure(1), 3, engine.Options{SnapshotEntries: snapshotEntries})}
}

// virtualNode lets SubscribeWith reach an engine that has no node around it.
type virtualNode struct {
	copycat.CopyCat
	host *raftgroup.Host
}

func (n virtualNode) Subscribe(id *copycat.ID, machine copycat.StateMachine) (*copycat.Subscription, error) {
	cfg := privateField(machine, "config").Interface().(engine.SubscriptionConfig)
	cfg.Structure = *id
	privateField(machine, "receiver").Set(reflect.ValueOf(n))
	sub, err := n.host.Subscribe(cfg)
	if err != nil {
		return nil, err
	}
	public := new(copycat.Subscription)
	privateField(public, "sub").Set(reflect.ValueOf(sub))
	return public, nil
}

// privateField returns a field of the struct at pointer, in a form that a test can read and set.
func privateField(pointer any, name string) reflect.Value {
	field := reflect.ValueOf(pointer).Elem().FieldByName(name)
	return reflect.NewAt(field.Type(), field.Addr().UnsafePointer()).Elem()
}

func (c virtualCluster) node(i int) copycat.CopyCat { return virtualNode{host: c.Nodes[i].Host} }

// timeout returns a context that ends after d.
func (c virtualCluster) timeout(d time.Duration) context.Context {
	ctx, cancel := context.WithTimeout(c.T.Context(), d)
	c.T.Cleanup(cancel)
	return ctx
}

func (c virtualCluster) ctx() context.Context { return c.timeout(time.Minute) }

// expect fails the test unless err is want, which may be nil.
func (c virtualCluster) expect(err, want error) {
	c.T.Helper()
	if !errors.Is(err, want) {
		c.T.Fatalf("got error %v, want %v", err, want)
	}
}

// subscribe returns once the copy is current.
func (c virtualCluster) subscribe(node int, m copycat.StateMachine, opts ...copycat.SubscribeOption) *copycat.Subscription {
	c.T.Helper()
	sub, err := copycat.SubscribeWith(c.ctx(), c.node(node), &c.id, m, opts...)
	c.expect(err, nil)
	c.expect(sub.ReadBarrier(c.ctx()), nil)
	return sub
}

func (c virtualCluster) propose(sub *copycat.Subscription, changes ...string) {
	c.T.Helper()
	for _, change := range changes {
		_, err := sub.Propose(c.ctx(), []byte(change))
		c.expect(err, nil)
	}
}

func (c virtualCluster) status(node int) engine.GroupStatus {
	st, _ := c.Nodes[node].Host.GroupStatus(c.id)
	return st
}

func (c virtualCluster) leader() (node int) {
	c.Wait(time.Minute, "a leader", func() bool {
		node = slices.IndexFunc([]int{0, 1, 2}, func(i int) bool { return c.Nodes[i].Up() && c.status(i).IsLeader })
		return node >= 0
	})
	return node
}

func (c virtualCluster) isolate(node int) {
	for _, other := range slices.Delete(slices.Clone(c.Nodes), node, node+1) {
		c.Net.Cut(c.Nodes[node].ID, other.ID)
		c.Net.Cut(other.ID, c.Nodes[node].ID)
	}
}

func (c virtualCluster) awaitSnapshot(node int, commits uint64) {
	c.T.Helper()
	c.Wait(2*time.Minute, fmt.Sprint("a snapshot of commit ", commits), func() bool { return c.status(node).Snapshot.Commits >= commits })
}

// wordList is a state machine that lists its changes, and publishes them if it has a feed.
type wordList struct {
	feed *copycat.Feed[string]

	mu                 sync.Mutex
	words              []string
	at                 copycat.Position
	captures, restores int
}

func (l *wordList) Apply(first uint64, changes [][]byte) []any {
	return l.ApplyCommit(copycat.Commit{First: first}, changes)
}

func (l *wordList) ApplyCommit(c copycat.Commit, changes [][]byte) []any {
	for _, change := range changes {
		l.add(c, string(change))
	}
	return nil
}

func (l *wordList) add(c copycat.Commit, word string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.words, l.at = append(l.words, word), c.Position
	if l.feed != nil {
		l.feed.Publish(c, word)
	}
}

func (l *wordList) Capture() (func(io.Writer) error, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.captures++
	words := slices.Clone(l.words)
	return func(w io.Writer) error { return json.NewEncoder(w).Encode(words) }, nil
}

func (l *wordList) Restore(from io.Reader) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.restores++
	l.words, l.at = nil, copycat.Position{}
	return json.NewDecoder(from).Decode(&l.words)
}

func (l *wordList) all() []string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.Clone(l.words)
}

func (l *wordList) expect(t *testing.T, want ...string) {
	t.Helper()
	if got := l.all(); !slices.Equal(got, want) {
		t.Fatalf("the copy has %q, want %q", got, want)
	}
}
