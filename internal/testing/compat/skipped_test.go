//go:build system

package compat

import (
	"crypto/sha256"
	"fmt"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/internal/node/disk/datadir"
	"github.com/copycat-replication/copycat/internal/testing/long"
	"github.com/copycat-replication/copycat/internal/testing/modelrig"
	"github.com/copycat-replication/copycat/internal/vfs"
	"github.com/copycat-replication/copycat/structures/kv"
)

// skippedManifest is what testdata/skipped has printed.
type skippedManifest struct {
	Time            time.Time
	UnusedNode      string
	Shared, Skipped uint64            // the commits in the two snapshots
	SHA256          map[string]string // of each key's value
}

// TestReleasedSkippedSnapshotOpensWhole first starts the two sites that have skipped the newest snapshot, so that
// they have only their own logs. Then the site that holds it returns. The lost node stays unused throughout.
func TestReleasedSkippedSnapshotOpensWhole(t *testing.T) {
	long.Only(t)
	forEachFixture(t, "0.7", "-skipped", func(t *testing.T, fixture string) {
		m := reported[skippedManifest](t, fixture)
		if len(m.SHA256) == 0 || m.Shared >= m.Skipped {
			t.Fatalf("the manifest is incomplete: %+v", m)
		}
		s := unpackCluster(t, fixture, m.Time)
		m.expectUnused(t, s.dir)
		start := func(site, name string, snapshot uint64) copycat.CopyCat {
			cc := s.start(site, name)[0]
			s.eventually(name+" opens its snapshot", func() error {
				if replica, _ := cc.DataStructureStatus(copycat.NamedID("bulk")); replica.Snapshot < snapshot {
					return fmt.Errorf("it has %d commits, want %d", replica.Snapshot, snapshot)
				}
				return nil
			})
			return cc
		}
		b1, c1 := start("Rome", "b1", m.Shared), start("Oslo", "c1", m.Shared)
		m.verifyAndPut(s, b1, "from b1")
		m.verifyAndPut(s, c1, "from c1")
		a1 := start("Berlin", "a1", m.Skipped)
		m.verifyAndPut(s, a1, "from a1")
		for _, cc := range []copycat.CopyCat{a1, b1, c1} {
			must(t, cc.WaitHealthy(s.ctx))
			if quarantined := cc.Status().SetAside; len(quarantined) > 0 {
				t.Errorf("quarantined: %v", quarantined)
			}
		}
		m.expectUnused(t, s.dir)
	})
}

// verifyAndPut compares a node's copy with the manifest, and then adds a key to both.
func (m skippedManifest) verifyAndPut(s *storedCluster, cc copycat.CopyCat, added string) {
	t := s.t
	digest := func(value string) string { return fmt.Sprintf("%x", sha256.Sum256([]byte(value))) }
	bulk := modelrig.Must(kv.Open[string](s.ctx, cc, "bulk"))(t)
	for key, want := range m.SHA256 {
		if entry := modelrig.Must(bulk.Get(s.ctx, key))(t); digest(entry.Value) != want {
			t.Errorf("key %s has the wrong value %.16q", key, entry.Value)
		}
	}
	modelrig.Must(bulk.Put(s.ctx, added, added))(t)
	m.SHA256[added] = digest(added)
	must(t, bulk.Close(s.ctx))
}

func (m skippedManifest) expectUnused(t *testing.T, dir string) {
	t.Helper()
	for _, name := range []string{"a1", "b1", "c1"} {
		stored := modelrig.Must(datadir.ReadIdentity(vfs.OS{}, filepath.Join(dir, name)))(t)
		if !slices.ContainsFunc(stored.Roster, func(p datadir.Peer) bool { return p.NodeID == m.UnusedNode && p.Unused }) {
			t.Errorf("%s has the roster %+v, want %s as unused", name, stored.Roster, m.UnusedNode)
		}
	}
}
