package hashiraft_test

import (
	"context"
	"fmt"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/copycattest"
	"github.com/copycat-replication/copycat/hashiraft"
	"github.com/copycat-replication/copycat/internal/testing/long"
	"github.com/copycat-replication/copycat/internal/testing/modelrig"
)

// win is a term, and the node that has won it.
type win struct {
	node   int
	leader *hashiraft.Leader
}

// campaign reports each term of a group until the group ends.
func (s *servers) campaign(node int, g *hashiraft.Group, wins chan<- win) {
	for l, err := g.Lead(s.ctx); err == nil; l, err = g.Lead(s.ctx) {
		wins <- win{node, l}
		<-l.Context().Done()
	}
}

func TestFiftyCandidates(t *testing.T) {
	long.Only(t)
	const storage, pods = 3, 50
	simulate(t, storage+pods, func(t *testing.T, s *servers) {
		wins := make(chan win, 100)
		for node := storage; node < storage+pods; node++ {
			go s.campaign(node, s.open(node), wins)
		}
		time.Sleep(3 * time.Second)
		for _, fault := range []struct {
			inject func(int)
			limit  time.Duration
		}{{s.Kill, 500 * time.Millisecond}, {s.Crash, 3 * time.Second}} {
			modelrig.Equal(t, len(wins), 1)
			fault.inject((<-wins).node)
			time.Sleep(fault.limit)
			modelrig.Equal(t, len(wins), 1)
			time.Sleep(7 * time.Second)
		}
		modelrig.Equal(t, len(wins), 1)
	}, func(i int, cfg *copycat.Config) { cfg.NonVoting = i >= storage })
}

func TestHundredStructuresOnANode(t *testing.T) {
	long.Only(t)
	const structures = 100
	simulate(t, 3, func(t *testing.T, s *servers) {
		wins := make(chan win, 10*structures)
		for node := range 3 { // node 0 wins all first terms
			for i := range structures {
				go s.campaign(node, modelrig.Must(hashiraft.Open(s.ctx, s.Node(node), copycat.NamedID(fmt.Sprint(i)), newLedger(), asCandidate(node)))(t), wins)
			}
			time.Sleep(5 * time.Second)
		}
		modelrig.Equal(t, len(wins), structures)
		s.Kill(0)
		time.Sleep(500 * time.Millisecond)
		modelrig.Equal(t, len(wins), 2*structures)
		time.Sleep(10 * time.Second)
		modelrig.Equal(t, len(wins), 2*structures)
	})
}

// issuer hands out IDs as a program on hashicorp/raft would: each leader reads the last one once, and counts on.
type issuer struct {
	t *testing.T

	mu     sync.Mutex
	issued map[int]uint64 // the term of each acknowledged ID
}

// serve issues IDs in each term of one process. The command ID=x appends, so an ID that was applied twice shows.
func (is *issuer) serve(ctx context.Context, node int, cc copycat.CopyCat) {
	fsm := newLedger()
	g, err := hashiraft.Open(ctx, cc, jobs, fsm, asCandidate(node))
	if err != nil {
		return // the node went down
	}
	defer func() { _ = g.Close(ctx) }() // it continues in the background
	for l, err := g.Lead(ctx); err == nil; l, err = g.Lead(ctx) {
		next := 1
		for key := range fsm.values() {
			id, _ := strconv.Atoi(key) // every key is an ID
			next = max(next, id+1)
		}
		for count := 0; count < 40 && ctx.Err() == nil && l.Context().Err() == nil; count++ {
			timeout := []time.Duration{0, time.Millisecond, 3 * time.Second}[count%3]
			is.record(next+count, l.Term(), l.Apply(fmt.Append(nil, next+count, "=x"), timeout))
			time.Sleep(100 * time.Millisecond)
		}
		_ = l.Resign(ctx) // the term may be lost
	}
}

func (is *issuer) record(id int, term uint64, f raft.ApplyFuture) {
	if f.Error() != nil {
		return
	}
	is.mu.Lock()
	defer is.mu.Unlock()
	if earlier, twice := is.issued[id]; twice {
		is.t.Errorf("ID %d was issued in term %d and in term %d", id, earlier, term)
	}
	is.issued[id] = term
}

func TestNoIDIsIssuedTwice(t *testing.T) {
	for seed := range long.Seeds(uint64(2), 50) {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			t.Parallel()
			copycattest.Simulate(t, 3, func(t *testing.T, c *copycattest.Simulation) {
				is := &issuer{t: t, issued: make(map[int]uint64)}
				c.InjectFaults(seed, time.Minute, is.serve)

				ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
				defer cancel()
				fsm := newLedger()
				g := modelrig.Must(hashiraft.Open(ctx, c.Node(0), jobs, fsm, asCandidate(0)))(t)
				modelrig.Must(g.Lead(ctx))(t)
				applied := fsm.values()
				for id, marks := range applied {
					if marks != "x" {
						t.Errorf("ID %s was applied %d times", id, len(marks))
					}
				}
				for id := range is.issued {
					modelrig.Equal(t, applied[fmt.Sprint(id)], "x")
				}
				if len(is.issued) == 0 {
					t.Error("no ID was issued")
				}
			})
		})
	}
}
