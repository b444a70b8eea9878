package main

import (
	"encoding/binary"
	"fmt"
	"io"

	"github.com/hashicorp/raft"
	bolt "go.etcd.io/bbolt"

	"github.com/copycat-replication/copycat/bench/internal/boltload"
	"github.com/copycat-replication/copycat/bench/internal/load"
)

var errNoSnapshots = fmt.Errorf("%w: a run with -bolt must end before the first snapshot", load.ErrUnsupported)

// boltMachine is a raft.BatchingFSM that stores each batch and its index in one synced transaction.
type boltMachine struct {
	machine
	db   *bolt.DB
	keys *boltload.Keys
}

// openBolt uses the settings of copycatbolt.
func openBolt(path string) (*bolt.DB, error) {
	return bolt.Open(path, 0o600, &bolt.Options{InitialMmapSize: 1 << 30, FreelistType: bolt.FreelistMapType})
}

func (m *boltMachine) Apply(log *raft.Log) any { return m.ApplyBatch([]*raft.Log{log})[0] }

func (m *boltMachine) ApplyBatch(logs []*raft.Log) []any {
	results := make([]any, len(logs))
	err := m.db.Update(func(tx *bolt.Tx) (err error) {
		for i, log := range logs {
			if log.Type != raft.LogCommand {
				continue
			}
			if results[i], err = m.keys.Put(tx, log.Data); err != nil {
				return err
			}
		}
		meta, err := tx.CreateBucketIfNotExists([]byte("meta"))
		if err != nil {
			return err
		}
		return meta.Put([]byte("index"), binary.BigEndian.AppendUint64(nil, logs[len(logs)-1].Index))
	})
	if err != nil {
		m.consumer.Failed(nil, err)
		return results
	}
	m.machine.ApplyBatch(logs)
	return results
}

func (m *boltMachine) Snapshot() (raft.FSMSnapshot, error) { return nil, errNoSnapshots }

func (m *boltMachine) Restore(io.ReadCloser) error { return errNoSnapshots }
