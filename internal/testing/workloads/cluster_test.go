//go:build system

package workloads

import (
	"cmp"
	"errors"
	"flag"
	"math"
	"math/rand/v2"
	"sync"
	"testing"
	"time"

	"github.com/anishathalye/porcupine"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/internal/testing/long"
	"github.com/copycat-replication/copycat/internal/testing/procrig"
)

var seed = flag.Uint64("seed", 0, "the seed of faults and operations; 0: a new one each time")

// cluster is three processes that share one structure, and the history of the calls to them.
type cluster[Q, A any] struct {
	*procrig.Rig
	t         *testing.T
	name      string
	structure *procrig.Structure
	began     time.Time
	clients   int

	mu      sync.Mutex
	history []operation[Q, A] // in the order of return; needs no lock after run
}

// operation is one call. Its times count from the start of the cluster.
type operation[Q, A any] struct {
	Client       int
	Input        Q
	Answer       A
	Outcome      outcome
	Call, Return time.Duration
}

// start starts a cluster and waits until the workload's structure has three voters.
func start[H, Q, A any](t *testing.T, w workload[H, Q, A]) *cluster[Q, A] {
	return startWith(t, w, procrig.Options{})
}

func startWith[H, Q, A any](t *testing.T, w workload[H, Q, A], opt procrig.Options) *cluster[Q, A] {
	long.Only(t)
	t.Parallel()
	opt.Seed, opt.SnapshotEntries = cmp.Or(*seed, rand.Uint64()), cmp.Or(opt.SnapshotEntries, 50)
	c := &cluster[Q, A]{
		Rig: procrig.New(t, opt),
		t:   t, name: w.name, structure: &procrig.Structure{ID: copycat.NamedID(w.name).String()}, began: time.Now(),
	}
	c.StartAll()
	c.connect(c.Nodes[0])
	c.AwaitVoters(c.structure, len(c.Nodes))
	return c
}

// client is one handle in one process. It is for one goroutine.
type client[Q, A any] struct {
	cluster *cluster[Q, A]
	process procrig.Process
	id      int
	random  *rand.Rand
	counter int
	gone    bool // its process has ended
}

// connect opens a handle on a node.
func (c *cluster[Q, A]) connect(n *procrig.Node) *client[Q, A] {
	c.t.Helper()
	c.clients++
	r, err := procrig.Call[response[A]](n.Process(), c.name, request[Q]{Client: c.clients})
	if err != nil || r.Outcome != succeeded {
		c.t.Fatalf("open on node %d: %v %s", n.Number, err, r.Error)
	}
	return &client[Q, A]{cluster: c, process: n.Process(), id: c.clients, random: rand.New(rand.NewPCG(c.Random.Uint64(), 0))}
}

// unique returns a positive number that no client returns again.
func (c *client[Q, A]) unique() int {
	c.counter++
	return c.id*1_000_000 + c.counter
}

// call executes and records an operation, and reports whether it succeeded.
func (c *client[Q, A]) call(q Q) (answer A, ok bool) {
	if c.gone {
		return answer, false
	}
	cl := c.cluster
	called := time.Since(cl.began)
	r, err := procrig.Call[response[A]](c.process, cl.name, request[Q]{c.id, &q})
	c.gone = errors.Is(err, procrig.ErrGone)
	if err != nil && !c.gone || r.Outcome == unexpected {
		cl.t.Errorf("client %d: %+v: %v %s", c.id, q, err, r.Error)
	}
	cl.mu.Lock()
	defer cl.mu.Unlock()
	cl.history = append(cl.history, operation[Q, A]{c.id, q, r.Answer, r.Outcome, called, time.Since(cl.began)})
	return r.Answer, r.Outcome == succeeded
}

// must is call for the test's goroutine, when the operation has to succeed.
func (c *client[Q, A]) must(q Q) A {
	c.cluster.t.Helper()
	answer, ok := c.call(q)
	if !ok {
		c.cluster.t.Fatalf("client %d: %+v did not succeed", c.id, q)
	}
	return answer
}

// checkLinearizable checks a history with porcupine. step returns the states that may follow an
// operation, or none if its answer is impossible. An operation with an unknown outcome has no answer
// and stays pending, so it can be ordered last if it had no effect.
func checkLinearizable[S comparable, Q, A any](t *testing.T, history []operation[Q, A], initial S, step func(S, operation[Q, A]) []S) {
	t.Helper()
	var operations []porcupine.Operation
	for _, op := range history {
		if op.Outcome == unknown {
			op.Return = math.MaxInt64
		}
		operations = append(operations, porcupine.Operation{ClientId: op.Client, Input: op, Call: int64(op.Call), Return: int64(op.Return)})
	}
	model := porcupine.NondeterministicModel{
		Init: func() []any { return []any{initial} },
		Step: func(state, input, _ any) (next []any) {
			for _, s := range step(state.(S), input.(operation[Q, A])) {
				next = append(next, s)
			}
			return next
		},
	}
	if result := porcupine.CheckOperationsTimeout(model.ToModel(), operations, time.Minute); result != porcupine.Ok {
		for _, op := range history {
			t.Logf("%+v", op)
		}
		t.Fatalf("porcupine on %d operations: %s", len(operations), result)
	}
}
