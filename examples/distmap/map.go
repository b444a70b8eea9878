package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"sync"
	"sync/atomic"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/examples/distmap/mappb"
)

// ErrStale means that this copy has missed changes, and serves no reads. The error's text gives the cause.
var ErrStale = errors.New("this copy has missed changes")

// Map is one node's copy of the distributed hashmap. A change takes effect when it comes back on the commit
// channel. Reads are local, and may lag behind other nodes. All methods are safe for concurrent use.
type Map struct {
	writer             *writer // owns the propose channel
	log                *slog.Logger
	snapshots, changes atomic.Int64 // how many it has loaded and applied

	mu     sync.RWMutex // never held while calling CopyCat
	data   map[string]string
	missed error // set while the last snapshot has failed to load
}

// Subscribe returns a new copy of the map with that ID. The copy refuses reads until it has caught up.
func Subscribe(cc copycat.CopyCat, id string, log *slog.Logger) (*Map, error) {
	m := &Map{log: log, data: make(map[string]string)}
	propose, commits, errs, consume, err := cc.SubscribeToDataStructureWithStringID(id, m.snapshot)
	if err != nil {
		return nil, fmt.Errorf("subscribe to the map: %w", err)
	}
	m.writer = startWriter(propose, log)
	go m.serve(commits, errs, consume)
	return m, nil
}

// Get returns this copy's value of a key, and whether there is one.
func (m *Map) Get(key string) (value string, ok bool, err error) {
	m.mu.RLock()
	defer m.mu.RUnlock()
	value, ok = m.data[key]
	return value, ok, cmp.Or(m.missed, m.writer.stale())
}

// All returns a copy of the whole map.
func (m *Map) All() (map[string]string, error) {
	m.mu.RLock()
	defer m.mu.RUnlock()
	return maps.Clone(m.data), cmp.Or(m.missed, m.writer.stale())
}

// Put sets a key. It returns once a majority has the change on disk, and this copy has applied it.
// Its errors are ErrNotMade and copycat.ErrOutcomeUnknown. Give ctx a deadline: see writer.write.
func (m *Map) Put(ctx context.Context, key, value string) error {
	return m.writer.write(ctx, &mappb.Operation{Key: key, Value: value})
}

// Delete removes a key, and returns as Put does.
func (m *Map) Delete(ctx context.Context, key string) error {
	return m.writer.write(ctx, &mappb.Operation{Key: key, Delete: true})
}

// serve is the only goroutine that changes the map. It reads both channels until CopyCat closes them.
func (m *Map) serve(commits <-chan []byte, errs <-chan error, consume copycat.SnapshotConsumer) {
	defer m.writer.end()
	for commits != nil || errs != nil {
		select {
		case commit, ok := <-commits:
			switch {
			case !ok:
				commits = nil
			case commit == nil:
				m.load(consume)
			default:
				m.apply(commit)
			}
		case err, ok := <-errs:
			if !ok {
				errs = nil
				continue
			}
			m.writer.failed(err)
		}
	}
}

// apply makes one committed change, from this node or from any other.
func (m *Map) apply(commit []byte) {
	op := &mappb.Operation{}
	if err := op.Unmarshal(commit); err != nil {
		// Every copy receives the same bytes, so every copy skips them.
		m.log.Error("commit is not an operation", "bytes", len(commit), "error", err)
		return
	}
	m.mu.Lock()
	switch {
	case op.Barrier: // changes nothing: see writer.catchUp
	case op.Delete:
		delete(m.data, op.Key)
	default:
		m.data[op.Key] = op.Value
	}
	m.mu.Unlock()
	m.changes.Add(1)
	m.writer.applied(op)
}

// load answers a nil on the commit channel: it replaces the map with a snapshot.
func (m *Map) load(consume copycat.SnapshotConsumer) {
	snapshot, err := consume() // may call m.snapshot, so hold no lock
	loaded := &mappb.ReplicatMap{M: make(map[string]string)}
	if err == nil {
		err = loaded.Unmarshal(snapshot)
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if err != nil {
		m.missed = fmt.Errorf("%w: snapshot not loaded: %w", ErrStale, err)
		m.log.Error("snapshot not loaded", "error", err)
		return
	}
	m.data, m.missed = loaded.M, nil
	m.snapshots.Add(1)
	m.writer.snapshotLoaded()
}

// snapshot is the SnapshotProvider: it encodes the map, so that CopyCat can truncate the log.
func (m *Map) snapshot() ([]byte, error) {
	m.mu.RLock()
	defer m.mu.RUnlock()
	if m.missed != nil {
		return nil, m.missed // CopyCat then delivers an older snapshot and the changes after it
	}
	return (&mappb.ReplicatMap{M: m.data}).Marshal()
}
