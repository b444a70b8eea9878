package raftgroup

import (
	"fmt"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/raftgroup/internal/grouplog"
)

// Fold is what the newest snapshot of a replica says of its place, and what
// the log says of the same place.
type Fold struct {
	Index        uint64
	Held, Folded []byte // applied states, encoded
	Voters       int    // as of the snapshot
}

// FoldOf takes the log from its beginning to the place of the snapshot that a
// node holds: it must not be compacted, and the replica one of the first.
func (h *Host) FoldOf(structure id.Structure) (Fold, error) {
	g, ok := h.registry.currentOf(structure)
	if !ok {
		return Fold{}, ErrUnknownGroup
	}
	at, err := g.Source().OpenSnapshot()
	if err != nil {
		return Fold{}, err
	}
	if at.Reader == nil {
		return Fold{}, fmt.Errorf("group %s: no snapshot", g.Key())
	}
	if err := at.Reader.Close(); err != nil {
		return Fold{}, err
	}
	f := Fold{Index: at.Ref.Index, Voters: len(at.State.Conf.GetVoters())}
	c := &grouplog.Cursor{State: grouplog.NewState(g.Key(), g.Genesis().Members, g.Genesis().Options)}
	for ok := true; ok; {
		if _, ok, err = c.Next(g.Source().Log(false), at.Ref.Index); err != nil {
			return Fold{}, err
		}
	}
	if f.Held, err = at.State.Encode(); err != nil {
		return Fold{}, err
	}
	f.Folded, err = c.State.Encode()
	return f, err
}
