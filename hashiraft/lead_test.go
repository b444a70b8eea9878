package hashiraft_test

import (
	"bytes"
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/hashiraft"
	"github.com/copycat-replication/copycat/internal/testing/modelrig"
	"github.com/copycat-replication/copycat/internal/testing/virtual"
)

var jobs = copycat.NamedID("jobs")

// servers is a cluster in virtual time and in one data center, with a candidate on each node.
type servers struct {
	*virtual.Cluster
	t      *testing.T
	ctx    context.Context
	groups []*hashiraft.Group
	fsms   []*ledger
}

func simulate(t *testing.T, nodes int, test func(*testing.T, *servers), change ...func(int, *copycat.Config)) {
	t.Parallel()
	configure := func(i int, cfg *copycat.Config) {
		cfg.DataCenter = "a"
		for _, f := range change {
			f(i, cfg)
		}
	}
	virtual.Run(t, virtual.Options{Nodes: nodes, Configure: configure}, func(t *testing.T, c *virtual.Cluster) {
		ctx, cancel := context.WithTimeout(t.Context(), 10*time.Minute)
		defer cancel()
		test(t, &servers{Cluster: c, t: t, ctx: ctx, groups: make([]*hashiraft.Group, nodes), fsms: make([]*ledger, nodes)})
	})
}

func asCandidate(node int) hashiraft.Option {
	return hashiraft.AsCandidate(raft.ServerID(fmt.Sprint(node)), raft.ServerAddress(virtual.Host(node)))
}

func (s *servers) open(node int, opts ...hashiraft.Option) *hashiraft.Group {
	s.t.Helper()
	s.fsms[node] = newLedger()
	s.groups[node] = modelrig.Must(hashiraft.Open(s.ctx, s.Node(node), jobs, s.fsms[node], append(opts, asCandidate(node))...))(s.t)
	return s.groups[node]
}

func (s *servers) openAll(opts ...hashiraft.Option) {
	s.t.Helper()
	for node := range s.groups {
		s.open(node, opts...)
	}
}

func (s *servers) lead(node int) *hashiraft.Leader {
	s.t.Helper()
	return modelrig.Must(s.groups[node].Lead(s.ctx))(s.t)
}

// leadWithin fails the test unless a node begins a later term in time.
func (s *servers) leadWithin(limit time.Duration, node int, former *hashiraft.Leader) *hashiraft.Leader {
	s.t.Helper()
	began := time.Now()
	l := s.lead(node)
	if took := time.Since(began); took > limit || l.Term() <= former.Term() {
		s.t.Fatalf("term %d follows term %d after %v, want a later one within %v", l.Term(), former.Term(), took, limit)
	}
	return l
}

func (s *servers) apply(l *hashiraft.Leader, command string) {
	s.t.Helper()
	modelrig.Is(s.t, l.Apply([]byte(command), time.Minute).Error(), nil)
}

func (s *servers) status(node int) copycat.StructureStatus {
	status, _ := s.Node(node).DataStructureStatus(jobs)
	return status
}

// same compares with ==, as programs on hashicorp/raft do.
func same(t *testing.T, err, want error) {
	t.Helper()
	if err != want {
		t.Fatalf("got %v, want exactly %v", err, want)
	}
}

func TestFailover(t *testing.T) {
	ring := modelrig.Must(copycat.NewKeyring(1, bytes.Repeat([]byte{7}, 32)))(t)
	for name, c := range map[string]struct {
		fault func(*virtual.Cluster, int)
		limit time.Duration
		opts  []hashiraft.Option
	}{
		"kill":           {(*virtual.Cluster).Kill, 500 * time.Millisecond, nil},
		"shutdown":       {(*virtual.Cluster).Stop, 500 * time.Millisecond, nil},
		"silence":        {(*virtual.Cluster).Crash, 3 * time.Second, nil},
		"encrypted kill": {(*virtual.Cluster).Kill, 500 * time.Millisecond, []hashiraft.Option{hashiraft.WithKeyring(ring)}},
	} {
		for node := range 3 { // one of them leads the Raft group
			t.Run(fmt.Sprint(name, " ", node), func(t *testing.T) {
				simulate(t, 3, func(t *testing.T, s *servers) {
					s.openAll(c.opts...)
					first, heir := s.lead(node), (node+1)%3
					s.apply(first, "k=first")
					time.Sleep(10 * time.Second)
					c.fault(s.Cluster, node)
					second := s.leadWithin(c.limit, heir, first)
					modelrig.Equal(t, s.fsms[heir].values()["k"], "first")
					s.apply(second, "k=second")
					modelrig.Equal(t, s.fsms[heir].state.Term, second.Term())
					<-first.Context().Done()
					same(t, context.Cause(first.Context()), raft.ErrLeadershipLost)
				})
			})
		}
	}
}

func TestDeposedLeaderIsFenced(t *testing.T) {
	for node := range 3 {
		t.Run(fmt.Sprint(node), func(t *testing.T) {
			simulate(t, 3, func(t *testing.T, s *servers) {
				s.openAll()
				first, heir := s.lead(node), (node+1)%3
				modelrig.Is(t, first.Verify(time.Second).Error(), nil)
				s.Isolate(node)
				late := modelrig.Go(func() (bool, error) { return true, first.Apply([]byte("k=late"), 0).Error() })
				plain := modelrig.Go(func() (bool, error) { return true, s.groups[node].Apply([]byte("k=,plain"), 0).Error() })
				s.apply(s.lead(heir), "k=second")
				modelrig.Is(t, first.Verify(100*time.Millisecond).Error(), context.DeadlineExceeded)
				s.Heal()

				same(t, modelrig.Err(late()), raft.ErrLeadershipLost)
				same(t, first.Apply([]byte("k=later"), 0).Error(), raft.ErrNotLeader)
				same(t, first.Verify(0).Error(), raft.ErrNotLeader)
				same(t, first.Resign(s.ctx), raft.ErrNotLeader)
				modelrig.Is(t, modelrig.Err(plain()), nil)
				for i, g := range s.groups {
					modelrig.Is(t, g.Barrier(time.Minute).Error(), nil)
					modelrig.Equal(t, s.fsms[i].values()["k"], "second,plain")
					address, id := g.LeaderWithID()
					modelrig.Equal(t, fmt.Sprint(address, " ", id), fmt.Sprint(virtual.Host(heir), " ", heir))
				}
			})
		})
	}
}

func TestLeaderThatIsCutOffGivesUpInTime(t *testing.T) {
	simulate(t, 3, func(t *testing.T, s *servers) {
		s.openAll()
		l := s.lead(0)
		s.Isolate(0)
		time.Sleep(6 * time.Second)
		_, id := s.groups[0].LeaderWithID()
		if l.Context().Err() == nil || id != "" {
			t.Errorf("its context has the error %v, and it names %q as the leader", l.Context().Err(), id)
		}
	})
}

func TestResignationFollowsTheCommandsAndPassesTheLeadOn(t *testing.T) {
	simulate(t, 3, func(t *testing.T, s *servers) {
		s.openAll()
		first := s.lead(0)
		modelrig.Equal(t, s.lead(0) == first, true)
		waiting := modelrig.Go(func() (*hashiraft.Leader, error) { return s.groups[1].Lead(s.ctx) })
		errs := make([]error, 50)
		var writers sync.WaitGroup
		for i := range errs {
			writers.Go(func() {
				time.Sleep(time.Duration(i) * 100 * time.Microsecond)
				errs[i] = first.Apply([]byte("k=x"), 0).Error()
			})
		}
		time.Sleep(2500 * time.Microsecond)
		modelrig.Is(t, first.Resign(s.ctx), nil)
		again := modelrig.Go(func() (*hashiraft.Leader, error) { return s.groups[0].Lead(s.ctx) })
		second := modelrig.Must(waiting())(t)
		before := len(s.fsms[1].values()["k"])
		writers.Wait()
		refused := len(slices.DeleteFunc(errs, func(err error) bool { return err != raft.ErrNotLeader }))
		if before == 0 || refused == 0 || before+refused != 50 {
			t.Fatalf("%d commands precede the next term, and %d were refused, of 50", before, refused)
		}
		modelrig.Is(t, second.Resign(s.ctx), nil)
		third := modelrig.Must(again())(t)
		modelrig.Is(t, third.Resign(s.ctx), nil)
		s.leadWithin(1100*time.Millisecond, 0, third) // nobody else waits
		modelrig.Equal(t, len(s.fsms[0].values()["k"]), before)
	})
}

func TestAbandonedClaimBlocksNobody(t *testing.T) {
	simulate(t, 3, func(t *testing.T, s *servers) {
		s.openAll()
		former := s.lead(2)
		modelrig.Is(t, former.Resign(s.ctx), nil)
		time.Sleep(time.Second)
		hasty, cancel := context.WithTimeout(s.ctx, 100*time.Microsecond)
		defer cancel()
		modelrig.Is(t, modelrig.Err(s.groups[0].Lead(hasty)), context.DeadlineExceeded)
		time.Sleep(time.Second)
		if next := s.leadWithin(100*time.Millisecond, 1, former); next.Term() == former.Term()+1 {
			t.Error("the abandoned claim has not committed, so this test shows nothing")
		}
	})
}

func TestLeadRefusesBadUse(t *testing.T) {
	simulate(t, 1, func(t *testing.T, s *servers) {
		long := strings.Repeat("x", 1025)
		for _, bad := range []hashiraft.Option{
			hashiraft.AsCandidate("", "a:80"), hashiraft.AsCandidate(raft.ServerID(long), ""), hashiraft.AsCandidate("a", raft.ServerAddress(long)),
		} {
			modelrig.Is(t, modelrig.Err(hashiraft.Open(s.ctx, s.Node(0), jobs, newLedger(), bad)), copycat.ErrConfig)
		}
		plain := modelrig.Must(hashiraft.Open(s.ctx, s.Node(0), jobs, newLedger()))(t)
		modelrig.Is(t, modelrig.Err(plain.Lead(s.ctx)), copycat.ErrConfig)
		modelrig.Is(t, s.open(0).Close(s.ctx), nil)
		modelrig.Is(t, modelrig.Err(s.groups[0].Lead(s.ctx)), copycat.ErrClosed)
	})
}

func TestOnlyLeadRaisesTheFeatureLevel(t *testing.T) {
	simulate(t, 3, func(t *testing.T, s *servers) {
		g := s.open(0)
		modelrig.Is(t, g.Apply([]byte("k=v"), time.Minute).Error(), nil)
		modelrig.Equal(t, s.status(0).FeatureLevel, 1)
		s.apply(s.lead(0), "k=w")
		modelrig.Equal(t, s.status(0).FeatureLevel, 5)
	})
}

func TestSnapshotCarriesTheLeader(t *testing.T) {
	simulate(t, 3, func(t *testing.T, s *servers) {
		s.open(0)
		first := s.lead(0)
		for s.status(1).Snapshot == 0 {
			s.apply(first, "k=x")
			time.Sleep(100 * time.Millisecond)
		}
		brief, cancel := context.WithTimeout(s.ctx, 5*time.Second)
		defer cancel()
		_, id := s.open(1).LeaderWithID()
		modelrig.Equal(t, id, "0")
		modelrig.Is(t, modelrig.Err(s.groups[1].Lead(brief)), context.DeadlineExceeded)
		modelrig.Is(t, s.groups[0].Close(s.ctx), nil)
		s.leadWithin(100*time.Millisecond, 1, first)
	}, func(_ int, cfg *copycat.Config) { cfg.SnapshotEntries = 20 })
}

func TestTermsRiseInEachNewHistory(t *testing.T) {
	simulate(t, 3, func(t *testing.T, s *servers) {
		s.open(0)
		l := s.lead(0)
		for s.status(0).Snapshot == 0 {
			s.apply(l, "k=x")
			time.Sleep(100 * time.Millisecond)
		}
		var backup bytes.Buffer
		modelrig.Must(copycat.Backup(s.ctx, s.Node(0), &backup, copycat.BackupOptions{Structures: []copycat.ID{*jobs}}))(t)
		for range 3 { // terms that the backup lacks
			modelrig.Is(t, l.Resign(s.ctx), nil)
			l = s.leadWithin(2*time.Second, 0, l)
		}

		modelrig.Must(copycat.ReplaceStructure(s.ctx, s.Node(1), &backup, jobs, copycat.RestoreOptions{}))(t)
		<-l.Context().Done()
		s.open(1)
		l = s.leadWithin(10*time.Second, 1, l)
		s.apply(l, "k=y")
		modelrig.Equal(t, strings.TrimLeft(s.fsms[1].values()["k"], "x"), "y")

		modelrig.Is(t, s.Node(0).DeleteDataStructure(s.ctx, jobs), nil)
		<-l.Context().Done()
		modelrig.Is(t, modelrig.Err(s.groups[1].Lead(s.ctx)), copycat.ErrDeleted)
		modelrig.Is(t, s.Node(2).CreateDataStructure(s.ctx, jobs), nil)
		s.open(2)
		s.leadWithin(10*time.Second, 2, l)
	}, func(_ int, cfg *copycat.Config) { cfg.SnapshotEntries = 20 })
}

func TestLeaderWithAFullDiskIsReplaced(t *testing.T) {
	simulate(t, 3, func(t *testing.T, s *servers) {
		s.openAll()
		first := s.lead(0)
		s.FillDisk(0, 0)
		go func() {
			for first.Apply(append([]byte("k="), make([]byte, 256<<10)...), 0).Error() == nil {
				time.Sleep(10 * time.Millisecond)
			}
		}()
		s.apply(s.leadWithin(time.Minute, 1, first), "k")
	})
}

// fillDisk returns when the node has noticed that its disk is full, although it has not written since.
func (s *servers) fillDisk(node int) {
	s.FillDisk(node, 0)
	for s.groups[node].Subscription().DiskFull() == nil {
		time.Sleep(time.Second)
	}
}

func TestLeaderWhoseCommandWaitsForItsDiskIsReplaced(t *testing.T) {
	for node := range 3 { // one of them leads the Raft group
		t.Run(fmt.Sprint(node), func(t *testing.T) {
			simulate(t, 3, func(t *testing.T, s *servers) {
				s.openAll()
				first := s.lead(node)
				time.Sleep(10 * time.Second)
				s.fillDisk(node)
				waiting := modelrig.Go(func() (bool, error) { return true, first.Apply([]byte("k=x"), 0).Error() })
				s.apply(s.leadWithin(15*time.Second, (node+1)%3, first), "k=y")
				same(t, modelrig.Err(waiting()), raft.ErrLeadershipLost)
			})
		})
	}
}

func TestIdleLeaderOutlastsAFullDiskAndCanResign(t *testing.T) {
	simulate(t, 3, func(t *testing.T, s *servers) {
		s.openAll()
		first := s.lead(0)
		time.Sleep(10 * time.Second)
		s.fillDisk(0)
		time.Sleep(20 * time.Second)
		modelrig.Is(t, first.Resign(s.ctx), nil)
		s.leadWithin(5*time.Second, 1, first) // the Raft group may need another leader too
	})
}

func TestLeaderOutlastsFullDisksEverywhere(t *testing.T) {
	simulate(t, 3, func(t *testing.T, s *servers) {
		s.openAll()
		l := s.lead(0)
		time.Sleep(10 * time.Second)
		for node := range 3 {
			s.fillDisk(node)
		}
		modelrig.Is(t, l.Apply([]byte("k=x"), 20*time.Second).Error(), copycat.ErrDiskFull)
		for node := range 3 {
			s.FreeDisk(node)
		}
		s.apply(l, "k=y")
	})
}

// hungLedger does not return from Apply until it is released.
type hungLedger struct {
	*ledger
	released chan struct{}
}

func (l hungLedger) Apply(log *raft.Log) any {
	<-l.released
	return l.ledger.Apply(log)
}

func TestLeaderWithAHungFSMCanResign(t *testing.T) {
	simulate(t, 3, func(t *testing.T, s *servers) {
		fsm := hungLedger{newLedger(), make(chan struct{})}
		defer close(fsm.released)
		s.groups[0] = modelrig.Must(hashiraft.Open(s.ctx, s.Node(0), jobs, fsm, asCandidate(0)))(t)
		s.open(1)
		first := s.lead(0)
		hung := modelrig.Go(func() (bool, error) { return true, first.Apply([]byte("k=x"), 0).Error() })
		time.Sleep(20 * time.Second)
		modelrig.Is(t, first.Context().Err(), nil)

		brief, cancel := context.WithTimeout(s.ctx, 100*time.Millisecond)
		defer cancel()
		modelrig.Is(t, first.Resign(brief), context.DeadlineExceeded)
		s.leadWithin(1100*time.Millisecond, 1, first)
		same(t, modelrig.Err(hung()), raft.ErrLeadershipLost)
		modelrig.Equal(t, s.fsms[1].values()["k"], "x")
	})
}
