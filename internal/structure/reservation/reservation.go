// Package reservation keeps a structure's name taken between the deletion and the adoption of an undo.
//
// Before the deletion, the undo asks every live node to hold the name in memory. That is best effort: a node that
// misses the request or restarts, holds nothing. An atomic swap would need a feature level.
//
// A reservation names the incarnation that is deleted, so it needs no release. It is void once the catalog
// has a later incarnation, and a structure can be deleted and created again right after its undo.
package reservation

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/catalog"
	"github.com/copycat-replication/copycat/raftgroup/api"
)

const (
	// lifetime is how long a name stays taken after an undo that has failed between its two steps.
	lifetime = 20 * time.Second
	// maxHeld bounds the reservations of one node.
	maxHeld = 4096
)

type request struct {
	Structure id.Structure `json:"structure"`
	Birth     uint64       `json:"birth"`
}

// Request returns the argument of Table.Serve for an incarnation that is about to be deleted.
func Request(g id.Group) ([]byte, error) {
	return json.Marshal(request{Structure: g.Structure, Birth: g.Incarnation.Birth})
}

// Table has one node's reservations. The zero value is ready, and it is safe for concurrent use.
type Table struct {
	mu   sync.Mutex
	held map[id.Structure]hold
}

type hold struct {
	birth uint64
	until time.Time
}

// Serve records a reservation. One for an earlier incarnation never displaces one for a later incarnation.
func (t *Table) Serve(encoded []byte) error {
	var req request
	if err := json.Unmarshal(encoded, &req); err != nil {
		return fmt.Errorf("reserve a name: %w", err)
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	t.expireLocked()
	if len(t.held) >= maxHeld {
		return fmt.Errorf("reserve a name: %w", api.ErrBusy)
	}
	if t.held == nil {
		t.held = make(map[id.Structure]hold)
	}
	if req.Birth >= t.held[req.Structure].birth {
		t.held[req.Structure] = hold{birth: req.Birth, until: time.Now().Add(lifetime)}
	}
	return nil
}

func (t *Table) expireLocked() {
	now := time.Now()
	maps.DeleteFunc(t.held, func(_ id.Structure, h hold) bool { return now.After(h.until) })
}

// Structures lists the names that were reserved recently, including those whose undo has finished.
func (t *Table) Structures() []id.Structure {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.expireLocked()
	return slices.Collect(maps.Keys(t.held))
}

// Birth identifies the incarnation that a recent undo replaces. It is 0 if there is none.
func (t *Table) Birth(s id.Structure) uint64 {
	t.mu.Lock()
	defer t.mu.Unlock()
	if h := t.held[s]; !time.Now().After(h.until) {
		return h.birth
	}
	return 0
}

// RefuseCreation returns ErrExists while an undo holds the name. It asks the catalog only after a recent undo.
func (t *Table) RefuseCreation(ctx context.Context, c *catalog.Service, s id.Structure) error {
	birth := t.Birth(s)
	if birth == 0 {
		return nil
	}
	record, err := c.Record(ctx, s)
	switch {
	case err != nil:
		return err
	case record.Lives():
		return &catalog.ExistsError{Record: record}
	case record.Incarnation.Birth == birth:
		return fmt.Errorf("structure %s: %w: an undo is replacing it", s, catalog.ErrExists)
	}
	return nil
}
