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

// ErrNotMade means that a change was not made, and will not be.
var ErrNotMade = copycat.ErrNeverCommitted

// errUnknownData refuses a snapshot that would erase what a newer version of the program has written.
var errUnknownData = errors.New("this copy has dropped a change or a field that it does not know")

// Map is one node's copy of the distributed hashmap. Reads are local, and may lag behind other nodes unless
// Sync precedes them. All methods are safe for concurrent use.
type Map struct {
	ch                 *copycat.Channels
	log                *slog.Logger
	caughtUp           atomic.Bool
	snapshots, changes atomic.Int64 // how many it has loaded and applied

	mu      sync.RWMutex
	data    map[string]string
	missed  error // set while the last snapshot has failed to load
	unknown bool  // see errUnknownData
	stopped error // set once this node's disk has failed
}

// Subscribe returns a new copy of a map. The copy refuses reads until it has caught up.
func Subscribe(cc copycat.CopyCat, mapID string, log *slog.Logger) (*Map, error) {
	return subscribeWithin(context.Background(), cc, mapID, log)
}

func subscribeWithin(ctx context.Context, cc copycat.CopyCat, mapID string, log *slog.Logger) (*Map, error) {
	id, err := copycat.ParseID(mapID)
	if err != nil {
		return nil, err
	}
	m := &Map{log: log, data: make(map[string]string)}
	// Deletions can empty the map, and CopyCat would otherwise take that snapshot for a stub's.
	if m.ch, err = copycat.SubscribeToDataStructureWith(ctx, cc, id, copycat.AllowEmpty(m.snapshot)); err != nil {
		return nil, fmt.Errorf("subscribe to the map: %w", err)
	}
	go m.serve()
	go m.watchErrors()
	go func() { _ = m.Sync(context.Background()) }() // fails only if the subscription ends
	return m, nil
}

// Get returns this copy's value of a key, and whether there is one.
func (m *Map) Get(key string) (value string, ok bool, err error) {
	m.mu.RLock()
	defer m.mu.RUnlock()
	value, ok = m.data[key]
	return value, ok, m.staleLocked()
}

// All returns a copy of the whole map.
func (m *Map) All() (map[string]string, error) {
	m.mu.RLock()
	defer m.mu.RUnlock()
	return maps.Clone(m.data), m.staleLocked()
}

func (m *Map) staleLocked() error {
	if cause := cmp.Or(m.missed, m.stopped, m.ch.Err()); cause != nil {
		return fmt.Errorf("%w: %w", ErrStale, cause)
	}
	if !m.caughtUp.Load() {
		return fmt.Errorf("%w: it is being filled, which takes a majority of the map's voters", ErrStale)
	}
	return nil
}

// Sync waits until this copy has every change that was committed before the call.
func (m *Map) Sync(ctx context.Context) error {
	if err := m.ch.ReadBarrier(ctx); err != nil {
		return err
	}
	m.caughtUp.Store(true)
	return nil
}

// Put sets a key. It returns once a majority has the change on disk, and this copy has applied it.
func (m *Map) Put(ctx context.Context, key, value string) error {
	return m.write(ctx, &mappb.Operation{Key: key, Value: value})
}

// Delete removes a key, also while the disks are full, and returns as Put does.
func (m *Map) Delete(ctx context.Context, key string) error {
	return m.write(copycat.UseDiskReserve(ctx), &mappb.Operation{Key: key, Delete: true})
}

func (m *Map) write(ctx context.Context, op *mappb.Operation) error {
	change, err := op.Marshal()
	if err != nil {
		return err
	}
	if err := m.ch.Propose(ctx, change); err != nil {
		return err
	}
	m.caughtUp.Store(true) // the copy has all earlier changes too
	return nil
}

// Close unsubscribes. It waits for pending changes until ctx ends.
func (m *Map) Close(ctx context.Context) error { return m.ch.Unsubscribe(ctx) }

// serve is the only goroutine that changes the map.
func (m *Map) serve() {
	for change := range m.ch.Commits() {
		if change == nil {
			m.load(m.ch.Snapshot())
		} else {
			m.apply(change)
		}
		m.ch.Applied()
	}
}

func (m *Map) apply(change []byte) {
	m.changes.Add(1)
	m.mu.Lock()
	defer m.mu.Unlock()
	var op mappb.Operation
	err := op.Unmarshal(change)
	if err != nil || op.Size() < len(change) { // Unmarshal drops unknown fields silently
		m.unknown = true
	}
	switch {
	case err != nil:
		m.log.Error("commit is not an operation", "bytes", len(change), "error", err)
	case op.Barrier: // older builds propose it to catch up
	case op.Delete:
		delete(m.data, op.Key)
	default:
		m.data[op.Key] = op.Value
	}
}

func (m *Map) load(snapshot []byte, err error) {
	loaded := &mappb.ReplicatMap{M: make(map[string]string)}
	if err = cmp.Or(err, loaded.Unmarshal(snapshot)); err != nil {
		m.log.Error("snapshot not loaded", "error", err)
	}
	m.snapshots.Add(1)
	m.mu.Lock()
	defer m.mu.Unlock()
	m.data, m.missed, m.unknown = loaded.M, err, loaded.Size() < len(snapshot)
}

// snapshot is the SnapshotProvider. It needs no lock, because serve is idle while it runs.
func (m *Map) snapshot() ([]byte, error) {
	if m.missed != nil {
		return nil, m.missed // an incomplete copy must not become everybody's state
	}
	if m.unknown {
		return nil, errUnknownData
	}
	return (&mappb.ReplicatMap{M: m.data}).Marshal()
}

func (m *Map) watchErrors() {
	for err := range m.ch.Errors() {
		m.log.Warn("subscription", "error", err)
		if errors.Is(err, copycat.ErrStorageFailed) { // the other nodes continue without this one
			m.mu.Lock()
			m.stopped = err
			m.mu.Unlock()
		}
	}
}
