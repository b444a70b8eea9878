package replica

import (
	"slices"
	"testing"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/copycat-replication/copycat/raftgroup/api"
	"github.com/copycat-replication/copycat/wal"
)

// failingAtTheEnd is a log of which each read fails at its last entry, as in a burst of I/O errors.
type failingAtTheEnd struct{ api.LogStore }

func (failingAtTheEnd) Entries(group, _, hi, _ uint64) ([]*raftpb.Entry, error) {
	return nil, &wal.DamageError{Group: group, Index: hi - 1}
}

// TestFailedReadBeginsARepair: an error stops the replica, and only a repair starts it again. So there is one
// also if what lies before the damage cannot be read the second time.
func TestFailedReadBeginsARepair(t *testing.T) {
	t.Parallel()
	var wanted []uint64
	s := &groupStorage{log: failingAtTheEnd{}, repaired: &repairedEntries{wanted: func(index uint64) bool {
		wanted = append(wanted, index)
		return true
	}}}
	if _, err := s.ReadEntries(5, 8, 1<<20); err == nil || !slices.Equal(wanted, []uint64{5}) {
		t.Errorf("error %v, repairs of %v", err, wanted)
	}
}

// TestReadThatFailsDuringARepair: the repair may have looked at the replica already, and found it running.
func TestReadThatFailsDuringARepair(t *testing.T) {
	t.Parallel()
	var wanted []uint64
	m := &repairedEntries{wanted: func(index uint64) bool {
		wanted = append(wanted, index)
		return true
	}}
	m.get(5)
	m.get(9)
	m.finish(true)
	m.finish(true)
	if !slices.Equal(wanted, []uint64{5, 9}) || m.busy {
		t.Errorf("repairs of %v, busy: %t", wanted, m.busy)
	}
}

// TestLargestEntryCanBeRepaired: its copy from another replica finds room, also beside those of its neighbours.
func TestLargestEntryCanBeRepaired(t *testing.T) {
	t.Parallel()
	var m repairedEntries
	if err := m.put([]*raftpb.Entry{{Index: new(uint64(1)), Data: make([]byte, repairBatch)}, {Index: new(uint64(2)), Data: make([]byte, 32<<20+64)}}, 1); err != nil {
		t.Error(err)
	}
}
