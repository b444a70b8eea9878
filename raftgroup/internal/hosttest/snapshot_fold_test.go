package hosttest_test

import (
	"fmt"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/raftgroup"
	"github.com/copycat-replication/copycat/raftgroup/api"
	"github.com/copycat-replication/copycat/raftgroup/internal/grouplog"
)

// fold is what the newest snapshot of a replica says of its place, and what
// the log says of the same place.
type fold struct {
	Index        uint64
	Held, Folded []byte // applied states, encoded
	Voters       int    // as of the snapshot
}

// foldOf takes the log from its beginning to the place of the snapshot that a
// node holds: it must not be compacted, and the replica one of the first.
func foldOf(h *raftgroup.Host, structure id.Structure) (fold, error) {
	g, ok := replicaOf(h, structure)
	if !ok {
		return fold{}, api.ErrUnknownGroup
	}
	at, err := g.Source().OpenSnapshot()
	if err != nil {
		return fold{}, err
	}
	if at.Reader == nil {
		return fold{}, fmt.Errorf("group %s: no snapshot", g.Key())
	}
	if err := at.Reader.Close(); err != nil {
		return fold{}, err
	}
	f := fold{Index: at.Ref.Index, Voters: len(at.State.Conf.GetVoters())}
	c := &grouplog.Cursor{State: grouplog.NewState(g.Key(), g.Genesis().Members, g.Genesis().Options)}
	for ok := true; ok; {
		if _, ok, err = c.Next(g.Source().Log(false), at.Ref.Index); err != nil {
			return fold{}, err
		}
	}
	f.Held, f.Folded = at.State.Encode(), c.State.Encode()
	return f, nil
}
