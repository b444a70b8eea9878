package hashiraft_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/hashiraft"
	"github.com/copycat-replication/copycat/internal/testing/modelrig"
)

var preferA = hashiraft.WithPlacement(copycat.WithPreferredDataCenter("a"))

// inSites puts each node into the data center that its letter names. A capital is a NonVoting node.
func inSites(layout string) func(int, *copycat.Config) {
	return func(i int, cfg *copycat.Config) {
		cfg.DataCenter, cfg.NonVoting = string(layout[i]|0x20), layout[i] < 'a'
	}
}

// campaignOn has the candidates of some nodes campaign, and returns their terms.
func (s *servers) campaignOn(nodes ...int) <-chan win {
	wins := make(chan win, 100)
	for _, node := range nodes {
		go s.campaign(node, s.groups[node], wins)
	}
	time.Sleep(5 * time.Second)
	return wins
}

// Node 1 is the best candidate. It is far from all voters, so it would lose every race.
func TestPreferredCandidateWins(t *testing.T) {
	for name, prefer := range map[string]func(*servers) error{
		"preferred": func(s *servers) error {
			return s.Node(0).AlterDataStructure(s.ctx, jobs, copycat.WithPreferredDataCenter("a"))
		},
		"primary": func(s *servers) error { return copycat.SetPrimaryDataCenter(s.ctx, s.Node(0), "a") },
		"listed": func(s *servers) error {
			return s.Node(0).AlterDataStructure(s.ctx, jobs, copycat.WithVoterDataCenters("a", "b"))
		},
	} {
		t.Run(name, func(t *testing.T) {
			simulate(t, 4, func(t *testing.T, s *servers) {
				s.openAll()
				modelrig.Is(t, prefer(s), nil)
				for _, voter := range []int{0, 2, 3} {
					s.SetLatency(1, voter, 40*time.Millisecond)
				}
				s.lead(0)
				wins := s.campaignOn(1, 2, 3)
				modelrig.Is(t, s.groups[0].Close(s.ctx), nil)
				began := time.Now()
				if w := <-wins; w.node != 1 || time.Since(began) > 300*time.Millisecond {
					t.Errorf("node %d leads after %v", w.node, time.Since(began))
				}
			}, inSites("aAbc"))
		})
	}
}

func TestNobodyWaitsForALostDataCenter(t *testing.T) {
	for leader := range 2 { // a voter, and a pod
		t.Run(fmt.Sprint(leader), func(t *testing.T) {
			simulate(t, 4, func(t *testing.T, s *servers) {
				s.openAll(preferA)
				s.lead(leader)
				wins := s.campaignOn(1-leader, 2, 3)
				s.Crash(leader)
				time.Sleep(100 * time.Millisecond)
				s.Crash(1 - leader)
				named := func() raft.ServerID { _, id := s.groups[2].LeaderWithID(); return id }
				for former := named(); named() == former; {
					time.Sleep(10 * time.Millisecond)
				}
				vacant := time.Now()
				if <-wins; time.Since(vacant) > 300*time.Millisecond {
					t.Errorf("the next term begins %v after the end of the last", time.Since(vacant))
				}
			}, inSites("aAbc"))
		})
	}
}

func TestIdlePreferredCandidateOnlyDelaysTheOthers(t *testing.T) {
	simulate(t, 3, func(t *testing.T, s *servers) {
		s.openAll(preferA)
		began := time.Now()
		s.lead(2)
		if took := time.Since(began); took < 400*time.Millisecond || took > 500*time.Millisecond {
			t.Errorf("the distant candidate leads after %v", took)
		}
	}, inSites("aab"))
}

func TestNobodyWaitsForAServerThatIsNoCandidate(t *testing.T) {
	simulate(t, 3, func(t *testing.T, s *servers) {
		modelrig.Must(hashiraft.Open(s.ctx, s.Node(0), jobs, newLedger(), preferA))(t)
		s.open(2)
		began := time.Now()
		if s.lead(2); time.Since(began) > 200*time.Millisecond {
			t.Errorf("the only candidate leads after %v", time.Since(began))
		}
	}, inSites("aab"))
}

func TestEveryCandidateGetsATermWhileOthersResign(t *testing.T) {
	for name, opt := range map[string]hashiraft.Option{"a preference": preferA, "none": nil} {
		t.Run(name, func(t *testing.T) {
			simulate(t, 3, func(t *testing.T, s *servers) {
				s.openAll(opt)
				s.SetLatency(0, 2, 40*time.Millisecond)
				s.SetLatency(1, 2, 40*time.Millisecond)
				s.lead(0)
				wins := s.campaignOn(0, 1, 2)
				w, terms := <-wins, [3]int{}
				for range 6 {
					terms[w.node]++
					time.Sleep(2 * time.Second) // its set-up fails
					modelrig.Is(t, w.leader.Resign(s.ctx), nil)
					began := time.Now()
					if w = <-wins; time.Since(began) > 300*time.Millisecond {
						t.Errorf("node %d leads only after %v", w.node, time.Since(began))
					}
				}
				modelrig.Equal(t, terms, [3]int{2, 2, 2})
			}, inSites("aab"))
		})
	}
}

func TestResignationCountsNeitherLaterNorAfterALoss(t *testing.T) {
	simulate(t, 3, func(t *testing.T, s *servers) {
		s.openAll(preferA)
		s.lead(0)
		wins := s.campaignOn(0, 1, 2)
		expect := func(node int) *hashiraft.Leader {
			t.Helper()
			w := <-wins
			modelrig.Equal(t, w.node, node)
			return w.leader
		}
		modelrig.Is(t, expect(0).Resign(s.ctx), nil)
		second := expect(1)
		time.Sleep(time.Minute)
		modelrig.Is(t, second.Resign(s.ctx), nil)
		expect(0)
		time.Sleep(2 * time.Second)
		s.Kill(0)
		expect(1)
	}, inSites("aab"))
}
