package snapfiles

import (
	"fmt"

	"github.com/copycat-replication/copycat/raftgroup/api"
	"github.com/copycat-replication/copycat/snapshot"
)

// LeftFiles are the snapshot files of a replica that an earlier process has left.
type LeftFiles struct {
	Local  uint64
	Orphan bool // the log store does not know the replica: it was being seeded, or removed
}

// FindFiles lists the replicas that have snapshot files. No local number is given out twice, so
// nobody will use those of orphans again. The files of replicas that were set aside stay, like their logs.
func FindFiles(log api.LogStore, snaps *snapshot.Store) (found []LeftFiles, _ error) {
	all, err := snaps.Groups()
	if err != nil {
		return nil, fmt.Errorf("list snapshots: %w", err)
	}
	known := make(map[uint64]bool)
	for _, st := range log.Groups() {
		known[st.Group] = true
	}
	for _, s := range log.Suspects() {
		known[s.Group] = true
	}
	for _, local := range all {
		if !known[local] && log.MayHaveLost(local) {
			continue // the files may be all that is left of that replica
		}
		found = append(found, LeftFiles{local, !known[local]})
	}
	return found, nil
}

// Sweep removes the snapshot files of orphans, and what the end of the last process has left half
// written of others: the next snapshot of a group would remove that, but there may be no room for
// it. What was half fetched stays until something newer is fetched: its transfer may go on.
func (st *Store) Sweep(left []LeftFiles) {
	for _, f := range left {
		remove := st.env.Snapshots.ClearTemporary
		if f.Orphan {
			remove = st.env.Snapshots.RemoveGroup
		}
		st.env.Jobs.Files.Add(func() {
			if err := remove(f.Local); err != nil {
				st.env.Logger.Warn("what is left of snapshots is not removed", "local", f.Local, "orphan", f.Orphan, "error", err)
			}
		})
	}
}
