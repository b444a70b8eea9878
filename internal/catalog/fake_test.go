package catalog

import (
	"context"
	"errors"
	"iter"
	"maps"
	"sync"
	"testing"
	"time"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/raftgroup"
	"github.com/copycat-replication/copycat/raftgroup/api"
)

// fakeEngine is an engine whose catalog is a channel: what is proposed comes
// back as a commit, while it works.
type fakeEngine struct {
	mu       sync.Mutex
	holds    bool
	deaf     bool // proposals go no further than held
	held     [][]byte
	subs     []*fakeSubscription
	provider api.Provider
	prepared map[api.Token]api.Genesis
	begun    map[api.Token]id.Incarnation
	refuse   error // of Prepare
	failed   error // of StartPrepared
	done     chan struct{}
	wg       sync.WaitGroup
}

type fakeSubscription struct {
	propose chan []byte
	commits chan []byte
	errs    chan error
	loads   chan func() ([]byte, error)
}

func newFakeEngine() *fakeEngine {
	return &fakeEngine{
		holds: true, prepared: make(map[api.Token]api.Genesis),
		begun: make(map[api.Token]id.Incarnation), done: make(chan struct{}),
	}
}

func (e *fakeEngine) Subscribe(cfg api.SubscriptionConfig) (Subscription, error) {
	e.mu.Lock()
	defer e.mu.Unlock()
	s := &fakeSubscription{propose: make(chan []byte), commits: make(chan []byte), errs: make(chan error), loads: make(chan func() ([]byte, error), 1)}
	e.subs, e.provider = append(e.subs, s), cfg.Provider
	e.wg.Go(func() {
		defer close(s.errs)
		defer close(s.commits)
		for {
			select {
			case p, ok := <-s.propose:
				if !ok {
					return
				}
				e.mu.Lock()
				deaf := e.deaf
				if deaf {
					e.held = append(e.held, p)
				}
				e.mu.Unlock()
				if deaf {
					continue
				}
				select {
				case s.commits <- p:
				case <-e.done:
					return
				}
			case <-e.done:
				return
			}
		}
	})
	return s, nil
}

func (e *fakeEngine) set(f func()) {
	e.mu.Lock()
	defer e.mu.Unlock()
	f()
}

func (e *fakeEngine) sub() *fakeSubscription {
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.subs[len(e.subs)-1]
}

func (e *fakeEngine) lives() int {
	e.mu.Lock()
	defer e.mu.Unlock()
	return len(e.subs)
}

func (e *fakeEngine) started() map[api.Token]id.Incarnation {
	e.mu.Lock()
	defer e.mu.Unlock()
	return maps.Clone(e.begun)
}

func (e *fakeEngine) close() {
	close(e.done)
	e.wg.Wait()
}

func (s *fakeSubscription) Propose() chan<- []byte { return s.propose }
func (s *fakeSubscription) Commits() <-chan []byte { return s.commits }
func (s *fakeSubscription) Errors() <-chan error   { return s.errs }
func (s *fakeSubscription) Consume() ([]byte, error) {
	return (<-s.loads)()
}

// load has the consumer load a snapshot.
func (s *fakeSubscription) load(f func() ([]byte, error)) {
	s.loads <- f
	s.commits <- nil
}

func (e *fakeEngine) Holds(id.Structure) bool {
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.holds
}

func (e *fakeEngine) Found(api.Genesis) error { return nil }

func (e *fakeEngine) Prepare(g api.Genesis) error {
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.refuse == nil {
		e.prepared[g.Token] = g
	}
	return e.refuse
}

func (e *fakeEngine) StartPrepared(_ context.Context, t api.Token, born id.Incarnation) error {
	e.mu.Lock()
	defer e.mu.Unlock()
	if _, ok := e.prepared[t]; ok && e.failed == nil {
		delete(e.prepared, t)
		e.begun[t] = born
	}
	return e.failed
}

func (e *fakeEngine) DiscardPrepared(_ context.Context, t api.Token) error {
	e.mu.Lock()
	defer e.mu.Unlock()
	delete(e.prepared, t)
	return nil
}

func (e *fakeEngine) NumPrepared() int { return len(e.Prepared()) }

func (e *fakeEngine) PreparedUnder(token api.Token) (raftgroup.PreparedReplica, bool) {
	for _, p := range e.Prepared() {
		if p.Genesis.Token == token {
			return p, true
		}
	}
	return raftgroup.PreparedReplica{}, false
}

func (e *fakeEngine) Prepared() []raftgroup.PreparedReplica {
	e.mu.Lock()
	defer e.mu.Unlock()
	var out []raftgroup.PreparedReplica
	for _, g := range e.prepared {
		out = append(out, raftgroup.PreparedReplica{Genesis: g})
	}
	return out
}

func (e *fakeEngine) Statuses() iter.Seq[*api.GroupStatus] {
	return func(func(*api.GroupStatus) bool) {}
}
func (e *fakeEngine) News() uint64                                { return 0 }
func (e *fakeEngine) Waiting() []id.Structure                     { return nil }
func (e *fakeEngine) SetAside() []id.Group                        { return nil }
func (e *fakeEngine) RemoveEnded(context.Context, id.Group) error { return nil }
func (e *fakeEngine) Warn(id.Group, error)                        {}
func (e *fakeEngine) GiveUp(id.Structure, func() bool)            {}
func (e *fakeEngine) PassOver(id.Structure, func(uint64) bool)    {}

func (e *fakeEngine) Genesis(id.Group) (api.Genesis, bool) { return api.Genesis{}, false }
func (e *fakeEngine) ExpectJoin(id.Node)                   {}
func (e *fakeEngine) DiskFull() error                      { return nil }

func (e *fakeEngine) EndGroup(context.Context, id.Structure, uint64, ...id.Node) (time.Duration, error) {
	return 0, nil
}

func (e *fakeEngine) Lives(context.Context, id.Node, id.Structure) (id.Incarnation, error) {
	return id.Incarnation{}, nil
}

func (e *fakeEngine) Keeps(context.Context, id.Node, id.Structure) (id.Incarnation, error) {
	return id.Incarnation{}, nil
}

func (e *fakeEngine) Supersede(context.Context, id.Group, id.Incarnation) error { return nil }

// fakeNetwork joins services directly.
type fakeNetwork map[id.Node]*Service

func (n fakeNetwork) Call(ctx context.Context, to id.Node, method uint16, request []byte) ([]byte, error) {
	if s := n[to]; s != nil {
		return s.HandleCall(ctx, nodeID(99), method, request)
	}
	return nil, errors.New("unreachable")
}

type fakeDirectory []id.Node

func (d fakeDirectory) Holders(id.Structure) []id.Node                     { return d }
func (fakeDirectory) Incarnations(id.Structure) map[id.Node]id.Incarnation { return nil }
func (fakeDirectory) Rebuilt() map[id.Structure]id.Incarnation             { return nil }
func (fakeDirectory) Timeline() (number uint32, settled bool)              { return 0, true }

type wallClock struct{}

func (wallClock) Now() time.Time { return time.Now() }

func newService(t *testing.T, e Engine, n fakeNetwork, node uint64, d fakeDirectory) *Service {
	t.Helper()
	s, err := New(Config{Node: nodeID(node), Engine: e, Network: n, Directory: d, Clock: wallClock{}})
	if err != nil {
		t.Fatal(err)
	}
	n[nodeID(node)] = s
	return s
}
