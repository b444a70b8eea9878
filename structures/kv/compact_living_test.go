package kv

import (
	"crypto/rand"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/internal/testing/long"
	"github.com/copycat-replication/copycat/internal/testing/memfs"
	"github.com/copycat-replication/copycat/internal/testing/modelrig"
	"github.com/copycat-replication/copycat/internal/testing/virtual"
	"github.com/copycat-replication/copycat/internal/vfs"
)

// pod is the NonVoting node of withPod.
const pod = 3

func withPod(t *testing.T, test func(tenants)) {
	long.Medium(t)
	withTenantsOn(t, virtual.Options{Nodes: 4, Configure: func(i int, cfg *copycat.Config) {
		cfg.NonVoting, cfg.ReplaceAfter = i == pod, 30*time.Second
	}}, test)
}

func (s tenants) files(node int) []string { return s.snapshots(node, s.Config(node).CopyCatDataDir) }

func (s tenants) hasSecretInAFile(node int) bool {
	return strings.Contains(strings.Join(s.files(node), ""), secret)
}

func (s tenants) status() copycat.StructureStatus {
	status, _ := s.Node(0).DataStructureStatus(s.id)
	return status
}

func TestRepeatedCompactUsesItsSnapshotAgain(t *testing.T) {
	long.Medium(t)
	withTenants(t, func(s tenants) {
		ctx, other := s.Context(), open[string](s, s.Node(1))
		s.Stop(2)
		wantError(s, s.m.Compact(ctx, s.deletion), copycat.ErrReplicaAway)
		first := s.files(0)
		wantError(s, other.Compact(ctx, s.deletion), copycat.ErrReplicaAway)
		same(s, s.files(0), first)

		later := modelrig.Must(s.m.Delete(ctx, "other"))(s).Revision
		check(s, s.Start(2))
		check(s, s.m.Compact(ctx, s.deletion))
		same(s, s.copiesOn(2), nil)
		same(s, s.files(0), first)

		check(s, s.m.Compact(ctx, later))
		equal(s, strings.Contains(strings.Join(s.files(2), ""), `"bob"`), false)
	})
}

func TestCompactNamesAPodThatWasKilled(t *testing.T) {
	withPod(t, func(s tenants) {
		open[string](s, s.Node(pod))
		s.Kill(pod)
		wantError(s, s.m.Compact(s.Context(), s.deletion), copycat.ErrReplicaAway)
	})
}

func TestCompactRemovesAPodThatHasShutDown(t *testing.T) {
	withPod(t, func(s tenants) {
		open[string](s, s.Node(pod))
		s.Stop(pod)
		equal(s, len(s.status().Members), 4)
		equal(s, s.hasSecretInAFile(pod), true)
		check(s, s.m.Compact(s.Context(), s.deletion))
		equal(s, len(s.status().Members), 3)

		check(s, s.Start(pod))
		s.Within(30*time.Second, "the erasure on the pod", func() {
			for s.hasSecretInAFile(pod) {
				time.Sleep(time.Second)
			}
		})
		s.expectErased(open[string](s, s.Node(pod)))
	})
}

func TestCompactErasesAParkedReplica(t *testing.T) {
	withPod(t, func(s tenants) {
		open[string](s, s.Node(pod))
		s.Stop(pod)
		s.Within(5*time.Minute, "the removal", func() {
			for len(s.status().Members) > 3 {
				time.Sleep(time.Second)
			}
		})
		check(s, s.Start(pod))
		time.Sleep(time.Minute)
		_, hasReplica := s.Node(pod).DataStructureStatus(s.id)
		equal(s, hasReplica, false)
		equal(s, s.hasSecretInAFile(pod), true)
		check(s, s.m.Compact(s.Context(), s.deletion))
		same(s, s.files(pod), nil)
		same(s, s.FilesWith(pod, secret), nil)
	})
}

// The replica has the snapshot that the call uses, so it stays parked.
func TestCompactErasesTheWALOfAParkedReplicaThatIsCurrent(t *testing.T) {
	withPod(t, func(s tenants) {
		ctx, onPod := s.Context(), open[string](s, s.Node(pod))
		check(s, errorOf(onPod.Put(ctx, "acme", secret)))
		deletion := modelrig.Must(s.m.Delete(ctx, "acme"))(s).Revision
		check(s, s.m.trimThrough(ctx, deletion))
		check(s, copycat.TakeSnapshot(ctx, s.Node(0), s.id))
		heal := s.Isolate(pod)
		check(s, onPod.Close(ctx))
		s.Within(5*time.Minute, "the removal", func() {
			for len(s.status().Members) > 3 {
				time.Sleep(time.Second)
			}
		})
		time.Sleep(2 * time.Minute) // until the leader's last messages are dropped
		heal()
		time.Sleep(time.Minute)
		_, hasReplica := s.Node(pod).DataStructureStatus(s.id)
		equal(s, hasReplica, false)
		equal(s, len(s.FilesWith(pod, secret)) > 0, true)

		check(s, s.m.Compact(ctx, deletion))
		equal(s, len(s.files(pod)), 1)
		same(s, s.FilesWith(pod, secret), nil)
		equal(s, get(s.T, open[string](s, s.Node(pod)), "other").Value, "bob")
	})
}

// The node no longer knows that it had the map. If it cannot write, the call succeeds without it.
func TestCompactErasesTheWALOfAFormerReplica(t *testing.T) {
	withPod(t, func(s tenants) {
		ctx := s.Context()
		check(s, errorOf(open[string](s, s.Node(pod)).Put(ctx, "acme", secret)))
		s.Stop(pod)
		check(s, s.m.Compact(ctx, modelrig.Must(s.m.Delete(ctx, "acme"))(s).Revision))
		check(s, s.Start(pod))
		time.Sleep(time.Minute)
		s.SetDiskFault(pod, func(op memfs.Op, name string, _, _ int64) error {
			if op == memfs.OpCreate && strings.Contains(name, ".seg") {
				return vfs.ErrNoSpace
			}
			return nil
		})
		check(s, s.m.Compact(ctx, s.deletion))
		same(s, s.files(pod), nil)
		equal(s, len(s.FilesWith(pod, secret)) > 0, true)

		s.SetDiskFault(pod, nil)
		s.Stop(pod)
		check(s, s.Start(pod))
		check(s, virtual.AwaitPeers(ctx, s.Node(0), 4))
		check(s, s.m.Compact(ctx, s.deletion))
		same(s, s.FilesWith(pod, secret), nil)
	})
}

// The transfer takes longer than the pause between two calls, each of which needs another snapshot.
func TestCompactionsLetASlowNodeJoin(t *testing.T) {
	long.Medium(t)
	withTenants(t, func(s tenants) {
		ctx := s.Context()
		for i := range 32 {
			var value strings.Builder
			for value.Len() < 64<<10 {
				value.WriteString(rand.Text())
			}
			check(s, errorOf(s.m.Put(ctx, fmt.Sprint(i), value.String())))
		}
		check(s, copycat.TakeSnapshot(ctx, s.Node(0), s.id))
		slow := s.Add(func(_ int, cfg *copycat.Config) {
			cfg.NonVoting, cfg.SnapshotBandwidth = true, 256<<10
			cfg.PeersToContact = []string{s.Node(0).Status().GossipAddress}
		})
		check(s, s.Start(slow))
		opened := make(chan error, 1)
		go func() { opened <- errorOf(Open[string](ctx, s.Node(slow), s.Name())) }()
		for calls := 0; len(opened) == 0; calls++ {
			if calls == 5 {
				s.Fatal("the node has not joined")
			}
			time.Sleep(2 * time.Second)
			check(s, s.m.Compact(ctx, modelrig.Must(s.m.Put(ctx, "busy", ""))(s).Revision))
			equal(s, s.hasSecretInAFile(slow), false)
		}
		check(s, <-opened)
		equal(s, slices.Contains(s.status().Learners, s.Node(slow).Status().NodeID), true)
	})
}
