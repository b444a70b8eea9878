package transport

import (
	"context"
	"slices"
	"testing"
	"testing/synctest"
	"time"
)

// peer returns another node as node 1 knows it.
func (m *mesh) peer(n byte) *peer {
	m.Helper()
	p, err := m.nodes[1].locate(nodeID(n))
	if err != nil {
		m.Fatal(err)
	}
	return p
}

func TestPauseBetweenTasksDoublesWhileThePeerIsLate(t *testing.T) {
	for name, c := range map[string]struct {
		answer func(p *peer, second int)
		want   []int // the seconds at which the first tasks run
	}{
		"late":              {func(p *peer, _ int) { p.onAnswer(false) }, []int{0, 2, 6, 14, 22}},
		"silent":            {func(*peer, int) {}, []int{0, 1, 2, 3}},
		"late, and in time": {func(p *peer, second int) { p.onAnswer(second >= 8) }, []int{0, 2, 6, 8, 9}},
		"late, and silent": {func(p *peer, second int) {
			if second == 0 {
				p.onAnswer(false)
			}
		}, []int{0, 2, 6, 14, 15}},
	} {
		t.Run(name, func(t *testing.T) {
			inMesh(t, 2, nil, func(m *mesh) {
				var got []int
				for p, second := m.peer(2), 0; len(got) < len(c.want); second++ {
					c.answer(p, second)
					p.begin(&p.route.searches, time.Second, func() { got = append(got, second) })
					synctest.Wait()
					time.Sleep(time.Second)
				}
				if !slices.Equal(got, c.want) {
					m.Errorf("tasks ran at %v s, want %v", got, c.want)
				}
			})
		})
	}
}

func TestSearchForABusyPeerOpensOneTunnel(t *testing.T) {
	inMesh(t, 4, nil, func(m *mesh) {
		m.connectAll(1, 2)
		time.Sleep(3 * time.Second)
		m.mem.SetPower("host2", false)
		m.peer(2).onAnswer(false)
		m.connectAll(1, 2)
		time.Sleep(2 * time.Second)
		if first, second := m.tunnels(3), m.tunnels(4); first != 1 || second != 0 {
			m.Errorf("the first relay has %d tunnels, and the second %d", first, second)
		}
	})
}

func TestSearchThatNobodyAnswersInTimeKeepsOneRelay(t *testing.T) {
	inMesh(t, 4, nil, func(m *mesh) {
		m.connectAll(1, 2)
		time.Sleep(3 * time.Second)
		m.mem.SetPower("host2", false)
		for _, relay := range []string{"host3", "host4"} {
			m.mem.SetLatency("host1", relay, 300*time.Millisecond)
		}
		m.connectAll(1, 2)
		time.Sleep(5 * time.Second)
		if first, second := m.tunnels(3), m.tunnels(4); first != 1 || second != 0 {
			m.Errorf("the first relay has %d tunnels, and the second %d", first, second)
		}
	})
}

func TestHandshakesOfATaskStartNoCheck(t *testing.T) {
	inMesh(t, 3, nil, func(m *mesh) {
		m.mem.SetLatency("host1", "host2", time.Second)
		m.mem.SetLatency("host1", "host3", time.Second)
		ctx, cancel := context.WithTimeout(m.Context(), time.Minute)
		defer cancel()
		for _, on := range []path{{}, {via: nodeID(3)}} {
			if !m.peer(2).carries(ctx, on) {
				m.Fatalf("the probe does not pass on %+v", on)
			}
		}
		if m.hasChecked(2) || m.hasChecked(3) {
			m.Error("a slow probe has started a check")
		}
	})
}

// hasChecked reports whether node 1 has ever begun to check its paths to a node.
func (m *mesh) hasChecked(n byte) bool {
	p := m.peer(n)
	p.mu.Lock()
	defer p.mu.Unlock()
	return !p.route.checks.wantedAt.IsZero()
}

func TestPeerThatIgnoresSearchesIsNotChecked(t *testing.T) {
	inMesh(t, 3, nil, func(m *mesh) {
		m.talk(3 * time.Second)
		m.mem.SetPower("host2", false)
		if m.talk(9 * time.Second); m.hasChecked(2) {
			m.Error("large probes were sent where small packets do not pass")
		}
	})
}

func TestWaitingTaskIsSkippedIfItsPeerAnswers(t *testing.T) {
	inMesh(t, 4, nil, func(m *mesh) {
		ran := make(chan byte, 3)
		for n := byte(2); n <= 4; n++ {
			p := m.peer(n)
			p.begin(&p.route.searches, time.Second, func() { time.Sleep(time.Second); ran <- n })
			time.Sleep(time.Millisecond)
		}
		m.peer(3).onAnswer(false)
		if first, second := await(m, ran, "a task"), await(m, ran, "another task"); first != 2 || second != 4 {
			m.Errorf("the tasks for nodes %d and %d ran", first, second)
		}
	})
}

// The searches for the two peers overlap, although no peer that is in use answers.
func TestRelaysAnswerLetsTheWaitingSearchesStart(t *testing.T) {
	inMesh(t, 4, nil, func(m *mesh) {
		use := func() { m.connectAll(1, 2); m.connectAll(1, 3) }
		use()
		time.Sleep(3 * time.Second)
		m.mem.SetPower("host2", false)
		m.mem.Partition("host1", "host3")
		m.connectAll(1, 2)
		time.Sleep(meshOneWay)
		use()
		time.Sleep(2 * time.Second)
		if got, want := m.nodes[1].Relayed(), []Relayed{{nodeID(3), nodeID(4)}}; !slices.Equal(got, want) {
			m.Errorf("relayed: %v, want %v", got, want)
		}
	})
}

func TestCutIsBypassedAsSoonAfterAnOverload(t *testing.T) {
	inMesh(t, 3, nil, func(m *mesh) {
		m.talk(3 * time.Second)
		p := m.peer(2)
		p.onAnswer(false)
		p.mu.Lock()
		p.route.searches = task{endedAt: time.Now(), doublings: maxDoublings}
		p.mu.Unlock()
		m.talk(time.Second) // one ping
		m.mem.Partition("host1", "host2")
		if pause := m.talk(10 * time.Second); pause > 3*time.Second {
			m.Errorf("messages paused for %v", pause)
		}
	})
}

func TestSilentPeersAreBusyAfterATaskThatNobodyAnswered(t *testing.T) {
	for name, isAnswered := range map[string]bool{"nobody answers": false, "a relay answers": true} {
		t.Run(name, func(t *testing.T) {
			inMesh(t, 4, nil, func(m *mesh) {
				sought, silent, relay := m.peer(2), m.peer(3), m.peer(4)
				sought.runInTurn(func() {
					if time.Sleep(meshOneWay); isAnswered {
						relay.onAnswer(true)
					}
					time.Sleep(5 * time.Second)
				})
				if silent.isBusy() == isAnswered {
					m.Errorf("the silent peer is busy: %v", silent.isBusy())
				}
				if sought.onAnswer(true); sought.isBusy() {
					m.Error("a peer that has answered in time is busy")
				}
				if time.Sleep(m.nodes[1].cfg.StallTimeout); silent.isBusy() {
					m.Error("the silent peer stays busy")
				}
			})
		})
	}
}
