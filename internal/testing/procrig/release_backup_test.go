//go:build system

package procrig

import (
	"errors"
	"strings"
	"testing"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/internal/control/nodestatus"
	"github.com/copycat-replication/copycat/internal/testing/long"
)

// TestReleaseBackup backs up a structure whose voters all run the first release, which has no backups.
func TestReleaseBackup(t *testing.T) {
	long.Only(t)
	old := releaseBinary(t, releases["0.1"])
	t.Parallel()
	r := New(t, Options{DataCenters: []string{"dc1", "dc2", "dc3", "dc1"}, SnapshotEntries: 100, Seed: newSeed()})
	voters, upgraded := r.Nodes[:3], r.Nodes[3]
	for _, n := range voters {
		n.Binary = old
		n.Start()
	}
	r.AwaitAlive(3)
	s := r.Allocate(voters[0], 3)
	r.AwaitVoters(s, 3)
	voters[0].Subscribe(s).Load(pace)
	awaitNewSnapshot(r, s)
	upgraded.Start()
	r.AwaitAlive(4)
	backUp := func(n *Node) (copycat.BackupInfo, error) {
		stream, err := nodestatus.Backup.Open(t.Context(), n.Dir, nodestatus.BackupRequest{}, nil)
		if err != nil {
			return copycat.BackupInfo{}, err
		}
		info, err := copycat.Restore(t.Context(), stream, t.TempDir(), copycat.RestoreOptions{})
		return info, errors.Join(err, stream.Close())
	}
	for n, want := range map[*Node]string{voters[0]: "version without this command", upgraded: "upgrade nodes"} {
		if _, err := backUp(n); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
	upgraded.Subscribe(s).Load(pace)
	r.More(20, r.subscriptions()...)
	if info, err := backUp(upgraded); err != nil || len(info.Structures) != 1 || info.Structures[0].Commits < 100 {
		t.Errorf("with one upgraded replica: %+v, %v", info, err)
	}
	finish(t, r)
}
