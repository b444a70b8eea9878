package wire

import (
	"fmt"
	"time"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/grouppb"
	"github.com/copycat-replication/copycat/raftgroup/api"
	"github.com/copycat-replication/copycat/raftgroup/internal/grouplog"
)

// The versions of the replica record. It is written as the first that can say
// what it says, so that an older binary reads what it can.
const (
	FirstVersion      = 1
	SupersededVersion = 2
	replicaVersion    = SupersededVersion
)

// EncodeGenesis converts a genesis to its protobuf form.
func EncodeGenesis(gn api.Genesis) *grouppb.Genesis {
	return &grouppb.Genesis{
		Structure: gn.Group.Structure[:], Birth: gn.Group.Incarnation.Birth, Recovery: gn.Group.Incarnation.Recovery,
		Members: api.EncodeMembers(gn.Members), Options: gn.Options.WithDefaults().Encode(), Token: gn.Token[:],
		Succession: gn.Succession.Encode(),
	}
}

// DecodeGenesis reads what encode has written.
func DecodeGenesis(m *grouppb.Genesis) (api.Genesis, error) {
	if m == nil {
		return api.Genesis{}, fmt.Errorf("%w: no genesis", grouplog.ErrMalformedEntry)
	}
	s, err := id.StructureFromBytes(m.Structure)
	if err != nil {
		return api.Genesis{}, err
	}
	members, err := grouplog.DecodeMembers(m.Members)
	if err != nil {
		return api.Genesis{}, err
	}
	gn := api.Genesis{
		Group:   id.Group{Structure: s, Incarnation: id.Incarnation{Birth: m.Birth, Recovery: m.Recovery}},
		Members: members, Options: api.DecodeOptions(m.Options).WithDefaults(), Succession: api.DecodeSuccession(m.Succession),
	}
	copy(gn.Token[:], m.Token)
	return gn, nil
}

// EncodeReplica encodes a replica record. A Replica keeps its genesis in one form
// alone, since there are thousands: its record comes without.
func EncodeReplica(meta grouppb.Replica, genesis api.Genesis) []byte {
	meta.Genesis = EncodeGenesis(genesis)
	return grouplog.Marshal(&meta)
}

// DecodeReplica reads what encodeReplica has written.
func DecodeReplica(data []byte) (meta grouppb.Replica, genesis api.Genesis, err error) {
	if err := meta.Unmarshal(data); err != nil {
		return meta, genesis, fmt.Errorf("%w: replica record: %w", grouplog.ErrMalformedEntry, err)
	}
	if meta.Version > replicaVersion {
		return meta, genesis, fmt.Errorf("%w: replica record of format %d", grouplog.ErrNewerFormat, meta.Version)
	}
	if genesis, err = DecodeGenesis(meta.Genesis); err != nil {
		return meta, genesis, fmt.Errorf("replica record: %w", err)
	}
	return meta, genesis, nil
}

// DecodeQuarantine reads why a replica was quarantined.
func DecodeQuarantine(group id.Group, replica id.Replica, m *grouppb.Quarantine) api.Quarantine {
	q := api.Quarantine{Group: group, Replica: replica, Index: m.Index, Lost: m.Lost, At: time.Unix(0, m.At)}
	copy(q.Leader[:], m.Leader)
	return q
}
