package hosttest_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/grouppb"
	"github.com/copycat-replication/copycat/internal/placement"
	"github.com/copycat-replication/copycat/internal/testing/long"
	"github.com/copycat-replication/copycat/internal/testing/rig"
	"github.com/copycat-replication/copycat/raftgroup"
	"github.com/copycat-replication/copycat/raftgroup/api"
	"github.com/copycat-replication/copycat/wal"
)

// Repairs, and what might keep them from ever being made.

// TestRepairWhileProposalsSwing: a voter has to go, and the changes come now from one data center
// and now from the other, each for half the time that a dead voter is given.
func TestRepairWhileProposalsSwing(t *testing.T) {
	long.Only(t)
	t.Parallel()
	for fault, minutes := range map[string]int{"dies": 3, "hangs": 13, "leaves, and the spare refuses": 4} {
		t.Run(fault, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				c := rig.New(t, 4, 31)
				disk, spare := withFaultyLog(c, c.Nodes[2]), withFaultyLog(c, c.Nodes[3])
				s := c.Born(rig.Structure(1), 3, api.Options{})
				defer c.StopAll()
				cfg := api.SubscriptionConfig{Structure: s}
				journals := []*journal{subscribe(t, c.Nodes[0], cfg), subscribe(t, c.Nodes[1], cfg)}
				awaitLeader(c, s)
				want := 3
				switch fault {
				case "dies":
					c.Nodes[2].Stop()
				case "hangs":
					disk.hold(func(wal.Update) bool { return true })
					defer disk.release()
				default:
					spare.refuse(wal.ErrDiskFull)
					c.Nodes[2].SetLeaving(true)
					want = 1
				}
				for i := range minutes * 120 {
					journals[(i/60+1)%2].propose(fmt.Sprint(i), 1)
					time.Sleep(500 * time.Millisecond) // virtual: the pace of the proposals
				}
				if nodes, _ := voterNodes(c, s); len(nodes) != want || slices.Contains(nodes, c.Nodes[2]) {
					t.Error("the voter is still there")
				}
				if want == 3 && !leads(c.Nodes[0], s) {
					t.Error("the lead does not follow the proposals again")
				}
			})
		})
	}
}

// TestManySparesRefuse: so many nodes have full disks that the first of them is to be asked again
// before the last one has been. A voter that dies is replaced by the one that has room, in a worse
// place or not; and where none has, a node that leaves goes all the same.
func TestManySparesRefuse(t *testing.T) {
	long.Only(t)
	t.Parallel()
	const full = 10
	for _, with := range []string{"a spare elsewhere", "room again", "a leave"} {
		t.Run(with, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				c := rig.New(t, 3, 24)
				for range full {
					c.Add("dc3")
				}
				refusing, disks := slices.Clone(c.Nodes[3:]), make(map[*rig.Node]*faultyLog)
				for _, n := range refusing {
					disks[n] = withFaultyLog(c, n)
					disks[n].refuse(wal.ErrDiskFull)
				}
				var spare *rig.Node
				if with == "a spare elsewhere" {
					spare = c.Add("dc1")
				}
				s := c.Born(rig.Structure(9), 3, api.Options{})
				defer c.StopAll()
				awaitLeader(c, s)
				if with == "a leave" {
					if err := vacate(t, c.Nodes[2], 10*time.Minute); err != nil {
						t.Error(err)
					}
					return
				}
				c.Nodes[2].Stop()
				if with == "room again" {
					time.Sleep(10 * time.Minute) // until all have refused again and again
					spare = lastChoice(s, refusing)
					disks[spare].refuse(nil)
				}
				c.Wait(10*time.Minute, "a voter on the spare", func() bool { return onlyOn(c, s, c.Nodes[0], c.Nodes[1], spare) })
			})
		})
	}
}

// lastChoice is the one of some nodes of one data center that placement takes last.
func lastChoice(s id.Structure, nodes []*rig.Node) *rig.Node {
	var all []placement.Node
	for _, n := range nodes {
		all = append(all, placement.Node{ID: n.ID})
	}
	_, order := placement.Rank(s, all, placement.Options{Voters: 1})
	return nodes[slices.IndexFunc(nodes, func(n *rig.Node) bool { return n.ID == order[len(order)-1] })]
}

// TestLeaveBesideAGhostWhoseNodeRefuses: of five voters one has lost its log, and its node has no room
// for another one. Another node leaves, and three voters go on.
func TestLeaveBesideAGhostWhoseNodeRefuses(t *testing.T) {
	long.Medium(t)
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := rig.New(t, 5, 1)
		s := c.Born(rig.Structure(9), 5, api.Options{Voters: 5})
		defer c.StopAll()
		awaitQuiet(c)
		ghost := c.Nodes[4]
		ghost.Stop()
		disk := withFaultyLog(c, ghost)
		disk.groups = func([]wal.GroupState) []wal.GroupState { return nil }
		disk.refuse(wal.ErrDiskFull)
		ghost.Start()
		c.Wait(time.Minute, "the leader to know", func() bool { _, st, ok := leadNode(c, s); return ok && st.Missing[5].Lost })
		if err := vacate(t, c.Nodes[3], 10*time.Minute); err != nil {
			t.Fatal(err)
		}
		if !onlyOn(c, s, c.Nodes[:3]...) {
			t.Error("the voters are not the three that are well")
		}
	})
}

// slowSpare is a group of three with a snapshot, and a fourth node to which snapshots come slowly.
type slowSpare struct {
	*rig.Cluster
	s       id.Structure
	first   *journal
	disk    *faultyLog
	fetches atomic.Int64
}

// newSlowSpare gives that node each snapshot through slow. Two voters share a data center, and the
// first choice for another one is that node.
func newSlowSpare(t *testing.T, size int, slow func(io.Reader) io.Reader, more ...string) *slowSpare {
	w := &slowSpare{Cluster: rig.New(t, 0, 1), s: rig.Structure(9)}
	for _, dc := range append([]string{"dc1", "dc1", "dc2", "dc3"}, more...) {
		w.Add(dc)
	}
	w.Tune = func(cfg *raftgroup.Config) {
		cfg.CompactionTail, cfg.CompactionBytes = 1, 1
		if cfg.Node != w.Nodes[3].ID {
			return
		}
		net := &faultyNet{Network: cfg.Network}
		net.onFetch(func(ctx context.Context, to id.Node, req grouppb.FetchRequest) (io.ReadCloser, error) {
			w.fetches.Add(1)
			in, err := net.open(ctx, t, to, req)
			if err != nil {
				return nil, err
			}
			return stream{slow(in), in}, nil
		})
		cfg.Network = net
	}
	w.disk = withFaultyLog(w.Cluster, w.Nodes[3])
	w.Born(w.s, 3, api.Options{SnapshotEntries: 100})
	t.Cleanup(w.StopAll)
	state := []byte(strings.Repeat("x", size) + "\n")
	w.first = subscribe(t, w.Nodes[0], api.SubscriptionConfig{Structure: w.s, AllowEmpty: true, Provider: func() ([]byte, error) { return state, nil }})
	w.first.propose("a", 150)
	w.Wait(time.Minute, "a snapshot", func() bool { return w.Nodes[0].Host.Groups()[0].Snapshot.Index > 0 })
	return w
}

func tardy(r io.Reader) io.Reader { return tardyReader{r} }

// keepsThree has the second node leave, and wants the fourth to take its place.
func (w *slowSpare) keepsThree(t *testing.T) {
	t.Helper()
	if err := vacate(t, w.Nodes[1], time.Hour); err != nil {
		t.Fatal(err)
	}
	if !onlyOn(w.Cluster, w.s, w.Nodes[0], w.Nodes[2], w.Nodes[3]) {
		t.Error("the leave has not waited for the spare")
	}
}

// TestLeaveWaitsForASpareThatHasRefused: that was before. Now it has room, whether it has been asked
// since or not.
func TestLeaveWaitsForASpareThatHasRefused(t *testing.T) {
	long.Only(t)
	t.Parallel()
	for _, asked := range []bool{false, true} {
		t.Run(fmt.Sprint("asked ", asked), func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				w := newSlowSpare(t, 200<<10, tardy)
				w.disk.refuse(wal.ErrDiskFull)
				time.Sleep(5 * time.Minute) // it is asked for a move, again and again
				w.disk.refuse(nil)
				w.Wait(2*time.Minute, "a fetch", func() bool { return !asked || w.fetches.Load() > 0 })
				w.keepsThree(t)
			})
		})
	}
}

// TestLeaveWaitsForATransferThatIsCutOften: each attempt is shorter than the pause after which the
// group is told that the snapshot still comes, and all of them are longer than the group waits for that.
func TestLeaveWaitsForATransferThatIsCutOften(t *testing.T) {
	long.Only(t)
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := newSlowSpare(t, 12<<20, func(r io.Reader) io.Reader {
			time.Sleep(12 * time.Second) // virtual: the slow link
			var part bytes.Buffer
			if _, err := io.CopyN(&part, r, 300<<10); err != nil {
				return &part // the rest
			}
			return io.MultiReader(&part, cutReader{})
		})
		w.keepsThree(t)
	})
}

// TestSpareThatIsAlwaysTooLate: each time that its snapshot has come, the log has moved on. A node
// in a worse place gets the dead voter's vote.
func TestSpareThatIsAlwaysTooLate(t *testing.T) {
	long.Only(t)
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := newSlowSpare(t, 200<<10, tardy, "dc1")
		w.Nodes[1].Stop()
		w.Wait(10*time.Minute, "a voter on the other spare", func() bool {
			w.first.propose(strings.Repeat("b", 1000), 100)
			time.Sleep(5 * time.Second) // virtual: the pace of the proposals
			nodes, _ := voterNodes(w.Cluster, w.s)
			return slices.Contains(nodes, w.Nodes[4])
		})
	})
}

// tardyInquiries is a node that takes long to say whether it has a replica.
type tardyInquiries struct{ rig.Handler }

func (h tardyInquiries) HandleCall(ctx context.Context, from id.Node, method uint16, req []byte) ([]byte, error) {
	if method == 9 {
		time.Sleep(4 * time.Second) // virtual: just within the time-out of a call
	}
	return h.Handler.HandleCall(ctx, from, method, req)
}

// TestPlacementBesideManyInquiries: a leader's node asks another one for a hundred replicas, again and
// again. A voter of another group is replaced as soon as ever.
func TestPlacementBesideManyInquiries(t *testing.T) {
	long.Only(t)
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := rig.New(t, 4, 1)
		c.Tune = func(cfg *raftgroup.Config) { cfg.ReplaceAfter = time.Hour }
		c.Wrap = func(n *rig.Node) rig.Handler { return tardyInquiries{n.Host} }
		disk := withFaultyLog(c, c.Nodes[2])
		for i := range 100 {
			c.Born(rig.Structure(uint64(i+1)), 3, api.Options{})
		}
		other := c.Born(rig.Structure(200), 1, api.Options{Voters: 1})
		defer c.StopAll()
		awaitQuiet(c)
		disk.refuse(wal.ErrFailed)
		time.Sleep(20 * time.Second) // until all have missed their replicas there
		c.Nodes[0].SetLeaving(true)
		c.Wait(10*time.Second, "another node to lead", func() bool { n, _, ok := leadNode(c, other); return ok && n != c.Nodes[0] })
	})
}

// TestSnapshotsAndExpiryWhileProposalsSwing: the first maker of a snapshot fails, or a subscriber's node
// dies, and no leader lasts for as long as either is given.
func TestSnapshotsAndExpiryWhileProposalsSwing(t *testing.T) {
	long.Only(t)
	t.Parallel()
	for _, dies := range []bool{false, true} {
		t.Run(fmt.Sprint("dies ", dies), func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				c := rig.New(t, 4, 31)
				s := c.Born(rig.Structure(1), 3, api.Options{SnapshotEntries: 100})
				defer c.StopAll()
				var fails atomic.Bool
				cfg := api.SubscriptionConfig{Structure: s, Join: true, AllowEmpty: true, Provider: func() ([]byte, error) {
					if fails.Swap(false) {
						return nil, errors.New("a test says so")
					}
					return []byte("state\n"), nil
				}}
				var journals []*journal
				for _, n := range []*rig.Node{c.Nodes[0], c.Nodes[1], c.Nodes[3]} {
					journals = append(journals, subscribe(t, n, cfg))
				}
				c.Wait(time.Minute, "all sessions", func() bool { return c.Nodes[0].Host.Groups()[0].Sessions == 3 })
				if fails.Store(!dies); dies {
					c.Nodes[3].Crash(1)
				}
				for i := range 5 * 120 {
					journals[(i/40+1)%2].propose(fmt.Sprint(i), 1)
					time.Sleep(500 * time.Millisecond) // virtual: the pace of the proposals
				}
				if st := c.Nodes[0].Host.Groups()[0]; st.Snapshot.Commits < 300 || dies && st.Sessions != 2 {
					t.Errorf("a snapshot of %d commits of %d, and %d sessions", st.Snapshot.Commits, st.Commits, st.Sessions)
				}
			})
		})
	}
}

// deaf is a node that takes calls, and answers none.
type deaf struct{ rig.Handler }

func (deaf) HandleCall(ctx context.Context, _ id.Node, _ uint16, _ []byte) ([]byte, error) {
	<-ctx.Done()
	return nil, ctx.Err()
}

// withDeaf makes one node deaf, before it is started.
func withDeaf(c *rig.Cluster, which *rig.Node) {
	c.Wrap = func(n *rig.Node) rig.Handler {
		if n == which {
			return deaf{n.Host}
		}
		return n.Host
	}
}

// TestLeaderIsAskedPastADeafNode: a caller has less time for each attempt than a call takes to fail.
func TestLeaderIsAskedPastADeafNode(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := rig.New(t, 4, 1)
		first := c.Nodes[1]
		withDeaf(c, first)
		s := c.Born(rig.Structure(1), 3, api.Options{})
		defer c.StopAll()
		awaitLeader(c, s)
		_, st, _ := leadNode(c, s)
		var err error
		for range 2 {
			ctx, cancel := context.WithTimeout(t.Context(), 3*time.Second)
			_, err = c.Nodes[3].Host.EndGroup(ctx, s, st.Group.Incarnation.Birth, first.ID)
			cancel()
		}
		if err != nil {
			t.Error(err)
		}
	})
}
