package transport

import (
	"errors"
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/copycat-replication/copycat/id"
)

// twins is node 1 and any number of processes of node 2, each on a host of its own.
type twins struct {
	*cluster
	network *memNetwork
	peer    *Transport
	started uint64
}

func newTwins(t *testing.T) *twins {
	w := &twins{network: newMemNetwork()}
	w.cluster = memCluster(t, w.network)
	w.peer = w.start(w.config(1, newRecorder()))
	return w
}

// process starts a process of node 2 on a host. It locates
// itself where it listens; node 1 keeps locating node 2 where it did.
func (w *twins) process(host string, incarnation uint64) *Transport {
	w.started++
	cfg := w.config(2, newRecorder())
	cfg.Network, cfg.BindAddress, cfg.Port, cfg.Incarnation, cfg.random = w.network.Host(host), host, 7000, incarnation, randomness(100+w.started)
	cfg.RaiseIncarnation = func(uint64) bool { return true }
	cfg.Resolve = func(n id.Node) (string, bool) {
		if n == nodeID(2) {
			return host + ":7000", true
		}
		return w.resolve(n)
	}
	tr, err := New(cfg)
	if err != nil {
		w.t.Fatal(err)
	}
	w.t.Cleanup(func() { closeTransport(w.t, tr) })
	return tr
}

// callSoon calls until the call succeeds, for at most ten seconds.
func callSoon(t *testing.T, from *Transport, to byte) {
	t.Helper()
	for began := time.Now(); ; time.Sleep(50 * time.Millisecond) {
		_, err := from.Call(t.Context(), nodeID(to), 1, nil)
		if err == nil {
			return
		}
		if time.Since(began) > 10*time.Second {
			t.Fatalf("node %d is not reached: %v", to, err)
		}
	}
}

func hasConflict(tr *Transport, kind ConflictKind) bool {
	return slices.ContainsFunc(tr.Conflicts(), func(c Conflict) bool { return c.Kind == kind })
}

func TestCopyIsRefusedWhileItsOriginalAnswers(t *testing.T) {
	t.Parallel()
	for _, incarnation := range []uint64{2, 5, 9} {
		for _, connected := range []bool{false, true} {
			t.Run(fmt.Sprint("incarnation ", incarnation, ", connected before ", connected), func(t *testing.T) {
				t.Parallel()
				synctest.Test(t, func(t *testing.T) {
					w := newTwins(t)
					original := w.process("home", 5)
					w.locate(nodeID(2), "home:7000")
					if connected {
						callSoon(t, original, 1)
					}
					copied := w.process("elsewhere", incarnation)
					if err := copied.Introduce(t.Context(), nodeID(1)); !errors.Is(err, ErrDuplicateNode) {
						t.Fatalf("introduction of the copy: %v", err)
					}
					if _, err := copied.Call(t.Context(), nodeID(1), 1, nil); !errors.Is(err, ErrDuplicateNode) {
						t.Fatalf("call of the copy: %v", err)
					}
					if _, err := original.Call(t.Context(), nodeID(1), 1, nil); err != nil {
						t.Fatal(err)
					}
					if !hasConflict(copied, DuplicateSelf) || !hasConflict(original, DuplicateRefused) || !hasConflict(w.peer, DuplicatePeer) {
						t.Errorf("the copy reports %v, the original %v, their peer %v", copied.Conflicts(), original.Conflicts(), w.peer.Conflicts())
					}
					if copied.incarnation.get() != incarnation || original.incarnation.get() != 5 {
						t.Error("an incarnation was raised")
					}
					closeTransport(t, copied)
					time.Sleep(conflictMemory + time.Second)
					if left := slices.Concat(original.Conflicts(), w.peer.Conflicts()); len(left) > 0 {
						t.Errorf("after the copy is gone: %v", left)
					}
				})
			})
		}
	}
}

// A peer that is told to look for a node where its copy is keeps talking to the original.
func TestBoundProcessIsDialedWhereItAnswers(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := newTwins(t)
		w.process("home", 1)
		w.locate(nodeID(2), "home:7000")
		callSoon(t, w.peer, 2)
		w.process("elsewhere", 7)
		w.locate(nodeID(2), "elsewhere:7000")
		w.peer.Disconnect()
		synctest.Wait()
		callSoon(t, w.peer, 2)
		if got := w.peer.findPeer(nodeID(2)).newest(); got != 1 || !hasConflict(w.peer, DuplicatePeer) {
			t.Errorf("it talks to incarnation %d, and reports %v", got, w.peer.Conflicts())
		}
	})
}

func TestOriginalIsReadmittedWhenTheCopyIsGone(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := newTwins(t)
		copied := w.process("elsewhere", 9)
		w.locate(nodeID(2), "elsewhere:7000")
		callSoon(t, copied, 1)
		original := w.process("home", 2)
		if _, err := original.Call(t.Context(), nodeID(1), 1, nil); !errors.Is(err, ErrDuplicateNode) {
			t.Fatalf("both take part: %v", err)
		}
		closeTransport(t, copied)
		callSoon(t, original, 1)
		if got := original.incarnation.get(); got != 10 || hasConflict(original, DuplicateSelf) {
			t.Errorf("incarnation %d, conflicts %v", got, original.Conflicts())
		}
	})
}

// A node that was restored from an old image learns what to exceed, whichever side dials.
func TestRestoredNodeRaisesItsIncarnation(t *testing.T) {
	t.Parallel()
	for _, incarnation := range []uint64{3, 40} {
		for _, dials := range []bool{false, true} {
			t.Run(fmt.Sprint("incarnation ", incarnation, ", dials ", dials), func(t *testing.T) {
				t.Parallel()
				synctest.Test(t, func(t *testing.T) {
					w := newTwins(t)
					before := w.process("home", 40)
					w.locate(nodeID(2), "home:7000")
					callSoon(t, w.peer, 2)
					closeTransport(t, before)
					restored := w.process("home", incarnation)
					if dials {
						callSoon(t, restored, 1)
					} else {
						synctest.Wait()
						callSoon(t, w.peer, 2)
					}
					if got := restored.incarnation.get(); got != 41 {
						t.Errorf("incarnation %d", got)
					}
					if all := slices.Concat(restored.Conflicts(), w.peer.Conflicts()); len(all) > 0 {
						t.Errorf("conflicts: %v", all)
					}
				})
			})
		}
	}
}

func TestRaiseAfterRefusals(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		tr := newTwins(t).process("home", 1)
		me := identity{node: nodeID(2), incarnation: 1}
		for _, seen := range []uint64{7, 9} { // connections that were refused together count once
			stale := refusal{code: refusalCode(ErrStaleIncarnation), cluster: clusterID(1), node: nodeID(1), seen: seen}
			tr.takeAnswer(nodeID(1), me.refusedBy(stale.append(nil), nodeID(1)))
			if got := tr.incarnation.get(); got != 8 {
				t.Fatalf("incarnation %d, want 8", got)
			}
		}
		tr.raise(8, 1<<64-1)
		if got := tr.incarnation.get(); got != 8 {
			t.Errorf("an absurd refusal leads to incarnation %d", got)
		}
	})
}

func TestBothSidesReportAnotherCluster(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := newTwins(t)
		cfg := w.config(3, newRecorder())
		cfg.Cluster = func() id.Cluster { return clusterID(2) }
		foreign := w.start(cfg)
		if _, err := w.peer.Call(t.Context(), nodeID(3), 1, nil); !errors.Is(err, ErrWrongCluster) {
			t.Fatal(err)
		}
		synctest.Wait()
		if !hasConflict(w.peer, OtherCluster) || !hasConflict(foreign, OtherCluster) {
			t.Errorf("the dialer reports %v, the listener %v", w.peer.Conflicts(), foreign.Conflicts())
		}
	})
}
