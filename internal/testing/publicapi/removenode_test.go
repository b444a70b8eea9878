package publicapi

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/internal/node/disk/datadir"
	"github.com/copycat-replication/copycat/internal/testing/long"
	"github.com/copycat-replication/copycat/internal/testing/modelrig"
	"github.com/copycat-replication/copycat/internal/testing/virtual"
	"github.com/copycat-replication/copycat/internal/vfs"
	"github.com/copycat-replication/copycat/structures/kv"
)

// gossipNotices is how long all nodes may take to see a crash.
const gossipNotices = 30 * time.Second

// removalScene is a cluster of named nodes with one map, in which only a removal replaces a node.
type removalScene struct {
	*testing.T
	*virtual.Cluster
	orders *kv.Map[int] // on node 0
}

func inRemovalScene(t *testing.T, names []string, test func(removalScene)) {
	t.Parallel()
	configure := func(i int, cfg *copycat.Config) {
		cfg.NodeName, cfg.DataCenter, cfg.ReplaceAfter, cfg.NonVoting = names[i], "oslo", 24*time.Hour, names[i] == "client"
	}
	virtual.Run(t, virtual.Options{Nodes: len(names), Configure: configure}, func(t *testing.T, c *virtual.Cluster) {
		s := removalScene{t, c, modelrig.Must(kv.Open[int](t.Context(), c.Node(0), "orders"))(t)}
		for i := range names {
			modelrig.Is(t, c.Node(i).WaitHealthy(t.Context()), nil)
		}
		test(s)
	})
}

func (s removalScene) id(node int) string { return s.Node(node).Status().NodeID }

func (s removalScene) remove(via copycat.CopyCat, nameOrID string, want error) error {
	s.Helper()
	ctx, cancel := context.WithTimeout(s.Context(), 10*time.Minute)
	defer cancel()
	err := copycat.RemoveNode(ctx, via, nameOrID)
	modelrig.Is(s, err, want)
	return err
}

// expectVoters checks the map's voters, and that it takes a write.
func (s removalScene) expectVoters(count int, without string) {
	s.Helper()
	modelrig.Must(s.orders.Put(s.Context(), "tea", count))(s)
	g, _ := s.Node(0).DataStructureStatus(copycat.NamedID("orders"))
	if len(g.Voters) != count || slices.Contains(g.Voters, without) {
		s.Fatalf("the voters are %v, want %d without %s", g.Voters, count, without)
	}
}

func TestRemoveNodeWithoutASpare(t *testing.T) {
	long.Medium(t)
	inRemovalScene(t, []string{"ann", "bob", "cid"}, func(s removalScene) {
		cc, lost := s.Node(0), s.id(2)
		for text, want := range map[string]error{
			"ann": copycat.ErrNodeAlive, "cid": copycat.ErrNodeAlive, lost: copycat.ErrNodeAlive,
			"": copycat.ErrUnknownNode, "dan": copycat.ErrUnknownNode, "01M7ZD8XPXY194Q091KEDH101X": copycat.ErrUnknownNode,
		} {
			_ = s.remove(cc, text, want)
		}
		_ = s.remove(struct{ copycat.CopyCat }{cc}, "cid", errors.ErrUnsupported)
		s.Crash(2)
		time.Sleep(gossipNotices)

		cancelled, cancel := context.WithCancel(s.Context())
		cancel()
		modelrig.Is(s, copycat.RemoveNode(cancelled, cc, "cid"), context.Canceled)
		modelrig.Is(s, copycat.RemoveNode(cancelled, cc, lost), context.Canceled)
		time.Sleep(5 * time.Second)
		s.expectVoters(3, "")

		_ = s.remove(modelrig.Must(copycat.Existing(cc))(s), "cid", nil)
		s.expectVoters(1, lost)
		_ = s.remove(s.Node(1), "cid", nil)
		_ = s.remove(cc, lost, nil)

		modelrig.Is(s, s.Start(2), nil) // a mistaken removal loses nothing
		time.Sleep(gossipNotices)
		s.expectVoters(3, "")
		_ = s.remove(cc, "cid", copycat.ErrNodeAlive)
	})
}

func TestRemoveNodeNeverTakesTheReplacement(t *testing.T) {
	long.Medium(t)
	inRemovalScene(t, []string{"ann", "bob", "cid", "client"}, func(s removalScene) {
		former := s.id(2)
		s.Wipe(2)
		modelrig.Is(s, s.Start(2), nil)
		time.Sleep(gossipNotices)
		_ = s.remove(s.Node(3), "cid", nil)
		for _, via := range []int{3, 0, 2} {
			_ = s.remove(s.Node(via), "cid", copycat.ErrNodeAlive) // nil would pass for the removal of the node that runs
			modelrig.Is(s, copycat.RemoveFormerNode(s.Context(), s.Node(via), "cid"), nil)
		}
		s.expectVoters(3, former)

		replacement := s.id(2)
		s.Crash(2)
		_ = s.remove(s.Node(0), "cid", copycat.ErrAmbiguousNode) // nil would pass for the removal of the node that has just crashed
		time.Sleep(gossipNotices)
		if err := s.remove(s.Node(0), "cid", copycat.ErrAmbiguousNode); !strings.Contains(err.Error(), replacement) {
			s.Errorf("the error lacks the replacement's ID: %v", err)
		}
		s.expectVoters(3, former)

		s.Wipe(2)
		modelrig.Is(s, s.Start(2), nil)
		time.Sleep(gossipNotices)
		_ = s.remove(s.Node(0), "cid", nil)
		s.expectVoters(3, replacement)
	})
}

func TestRemoveNodeThatGossipHasForgotten(t *testing.T) {
	long.Only(t)
	inRemovalScene(t, []string{"ann", "bob", "cid"}, func(s removalScene) {
		former := s.id(2)
		s.Wipe(2)
		modelrig.Is(s, s.Start(2), nil)
		time.Sleep(40 * time.Minute)
		_ = s.remove(s.Node(0), former, nil)
		modelrig.Is(s, copycat.RemoveFormerNode(s.Context(), s.Node(1), "cid"), nil)
		s.expectVoters(3, former)
	})
}

func TestRemoveNodeWithoutAQuorum(t *testing.T) {
	long.Medium(t)
	inRemovalScene(t, []string{"ann", "twin", "twin"}, func(s removalScene) {
		cc, lost := s.Node(0), s.id(2)
		_ = s.remove(cc, "twin", copycat.ErrAmbiguousNode)
		s.Crash(1)
		s.Crash(2)
		time.Sleep(2 * gossipNotices)
		_ = s.remove(cc, "twin", copycat.ErrAmbiguousNode)
		if err := s.remove(cc, lost, context.DeadlineExceeded); !strings.Contains(err.Error(), "have no leader") {
			s.Errorf("the error does not say what is missing: %v", err)
		}
		time.AfterFunc(time.Second, func() { s.Shutdown(0) })
		_ = s.remove(cc, lost, copycat.ErrClosed)
		_ = s.remove(cc, lost, copycat.ErrClosed)
	})
}

func TestRemoveNodeUnderKeepOpenBesideAFullDisk(t *testing.T) {
	long.Medium(t)
	inRemovalScene(t, []string{"ann", "bob", "cid"}, func(s removalScene) {
		lost := s.id(2)
		s.Crash(2)
		s.Add(func(_ int, cfg *copycat.Config) { cfg.NodeName, cfg.DataCenter = "dan", "oslo" })
		modelrig.Is(s, s.Start(3), nil)
		time.Sleep(gossipNotices)
		s.FillDisk(1, 0)
		time.AfterFunc(10*time.Second, func() { s.FreeDisk(1) })
		keeper := modelrig.Must(copycat.KeepOpen(s.Context(), s.Node(0), func(ctx context.Context, cc copycat.CopyCat) (*kv.Map[int], error) {
			_ = s.remove(cc, "cid", nil)
			return kv.Open[int](ctx, cc, "orders")
		}))(s)
		modelrig.Is(s, keeper.Close(s.Context()), nil)
		s.expectVoters(3, lost)
	})
}

func TestRemoveNodeFromACutOffNode(t *testing.T) {
	long.Medium(t)
	inRemovalScene(t, []string{"ann", "bob", "cid", "client"}, func(s removalScene) {
		lost := s.id(2)
		s.Crash(2)
		heal := s.Isolate(3)
		time.Sleep(2 * gossipNotices)
		ctx, cancel := context.WithTimeout(s.Context(), 10*time.Second)
		defer cancel()
		if err := copycat.RemoveNode(ctx, s.Node(3), lost); !errors.Is(err, context.DeadlineExceeded) || !strings.Contains(err.Error(), "cut off") {
			s.Fatalf("got %v, want a timeout that names the cause", err)
		}
		time.AfterFunc(5*time.Second, heal)
		_ = s.remove(s.Node(3), lost, nil)
		s.expectVoters(1, lost)
	})
}

// The other three of five voters are a majority, and a spare node takes the vote.
func TestRemoveNodeBesideADiskThatStaysFull(t *testing.T) {
	t.Parallel()
	const full, gone = 1, 4
	for _, caller := range []int{0, full} {
		t.Run(fmt.Sprint("through node ", caller), func(t *testing.T) {
			long.Only(t)
			inRemovalScene(t, []string{"ann", "bob", "cid", "dan", "eve"}, func(s removalScene) {
				wide := modelrig.Must(kv.Open[int](s.Context(), s.Node(0), "wide", kv.WithPlacement(copycat.WithVoters(5))))(s)
				modelrig.Is(s, s.Node(0).WaitHealthy(s.Context()), nil)
				lost := s.id(gone)
				s.Crash(gone)
				s.Add(func(_ int, cfg *copycat.Config) { cfg.NodeName, cfg.DataCenter = "fay", "oslo" })
				modelrig.Is(s, s.Start(5), nil)
				s.FillDisk(full, 0)
				modelrig.Must(wide.Put(s.Context(), "tea", 1))(s)
				time.Sleep(gossipNotices)
				ctx, cancel := context.WithTimeout(s.Context(), 20*time.Second)
				defer cancel()
				modelrig.Is(s, copycat.RemoveNode(ctx, s.Node(caller), lost), nil)
				if g, _ := s.Node(0).DataStructureStatus(copycat.NamedID("wide")); slices.Contains(g.Voters, lost) {
					s.Errorf("the voters are still %v", g.Voters)
				}
				s.FreeDisk(full)
				time.Sleep(5 * time.Second)
				var stored datadir.Identity
				modelrig.Is(s, json.Unmarshal(modelrig.Must(vfs.ReadFile(s.Disk(full), "/copycat/"+datadir.IdentityFile, 1<<20))(s), &stored), nil)
				if !slices.Contains(stored.Removed, lost) {
					s.Errorf("with space again, the node has stored the removals %v", stored.Removed)
				}
			})
		})
	}
}
