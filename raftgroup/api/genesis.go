package api

import (
	"maps"
	"slices"
	"time"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/grouppb"
)

// Token names one attempt to create a group.
type Token [16]byte

// Genesis is what every replica of a group starts from: the same everywhere.
type Genesis struct {
	Group   id.Group // the incarnation is zero until the creation is decided
	Members map[id.Replica]id.Node
	Options Options
	Token   Token
	// Succession is nil unless the group replaces another history. It is shared and must not be changed.
	Succession *Succession
}

// Succession describes the history that a restored, recovered or re-created group replaces.
type Succession struct {
	// Shared is the index of the last log entry that both histories have.
	Shared uint64
	// Leases is nil if no owner can still rely on a lease of the replaced history.
	Leases *Leases
	// Imported marks an import into a running cluster. Its leader opens no session until the group has its voters.
	Imported bool
}

// Leases describes the sessions whose owners may not know yet that their history has ended.
type Leases struct {
	// Ended is a time after which none was renewed.
	Ended time.Time
	// TTL is the longest that is known. Zero means that none is.
	TTL time.Duration
}

// Encode converts s, which may be nil, to its protobuf form.
func (s *Succession) Encode() *grouppb.Succession {
	if s == nil {
		return nil
	}
	return &grouppb.Succession{Shared: s.Shared, Leases: s.Leases.Encode(), Imported: s.Imported}
}

// DecodeSuccession reverses Succession.Encode.
func DecodeSuccession(m *grouppb.Succession) *Succession {
	if m == nil {
		return nil
	}
	return &Succession{Shared: m.Shared, Leases: DecodeLeases(m.Leases), Imported: m.Imported}
}

// Encode converts l, which may be nil, to its protobuf form.
func (l *Leases) Encode() *grouppb.Leases {
	if l == nil {
		return nil
	}
	return &grouppb.Leases{Ended: l.Ended.UnixNano(), Ttl: int64(l.TTL)}
}

// DecodeLeases reverses Leases.Encode.
func DecodeLeases(m *grouppb.Leases) *Leases {
	if m == nil {
		return nil
	}
	return &Leases{Ended: time.Unix(0, m.Ended), TTL: time.Duration(m.Ttl)}
}

// EncodeMembers lists members by their ReplicaIDs.
func EncodeMembers(members map[id.Replica]id.Node) []*grouppb.Member {
	out := make([]*grouppb.Member, 0, len(members))
	for _, r := range slices.Sorted(maps.Keys(members)) {
		n := members[r]
		out = append(out, &grouppb.Member{Replica: uint64(r), Node: n[:]})
	}
	return out
}
