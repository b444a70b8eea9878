package gossip

import (
	"fmt"
	"net/netip"

	"github.com/copycat-replication/copycat/gossip/gossippb"
	"github.com/copycat-replication/copycat/id"
)

// membersUpdate carries the changes (from, to] of a feed, or its whole list as of to.
type membersUpdate struct {
	sender
	incarnation uint64
	from, to    uint64
	whole       bool
	entries     []listEntry
}

// listEntry is one node in a member list.
type listEntry struct {
	nodeEvent
	farewell farewell
}

func encodeMembers(u membersUpdate) []byte {
	m := &gossippb.Members{Cluster: clusterBytes(u.cluster), Node: u.node[:], Incarnation: u.incarnation, From: u.from, To: u.to, Whole: u.whole}
	for _, e := range u.entries {
		w := &gossippb.Member{Node: e.node[:], Down: !e.alive, Departed: e.farewell != noFarewell, MayReturn: e.farewell == hasStopped}
		w.Identity, _ = e.identity.encode() // it has fitted before
		if !e.identity.dialsOut {
			w.Address, _ = e.address.MarshalBinary() // it never fails
		}
		m.Members = append(m.Members, w)
	}
	return encode(m, formatVersion, kindMembers)
}

func decodeMembers(b []byte) (u membersUpdate, err error) {
	var m gossippb.Members
	if err := m.Unmarshal(b); err != nil {
		return u, fmt.Errorf("%w: members: %w", ErrMalformed, err)
	}
	u = membersUpdate{incarnation: m.Incarnation, from: m.From, to: m.To, whole: m.Whole}
	if u.sender, err = senderFrom(m.Cluster, m.Node); err != nil {
		return u, err
	}
	for _, w := range m.Members {
		e, err := listEntryFrom(w)
		if err != nil {
			return u, fmt.Errorf("%w: member: %w", ErrMalformed, err)
		}
		u.entries = append(u.entries, e)
	}
	return u, nil
}

func listEntryFrom(w *gossippb.Member) (e listEntry, err error) {
	if e.node, err = id.NodeFromBytes(w.Node); err != nil {
		return e, err
	}
	if e.identity, err = decodeIdentity(w.Identity); err != nil {
		return e, err
	}
	e.alive = !w.Down
	switch {
	case w.Departed && w.MayReturn:
		e.farewell = hasStopped
	case w.Departed:
		e.farewell = hasLeft
	}
	if len(w.Address) == 0 {
		e.identity, e.address = e.identity.withoutAddress(), netip.AddrPort{}
		return e, nil
	}
	err = e.address.UnmarshalBinary(w.Address)
	return e, err
}

// encodeWantMembers asks for the receiver's whole member list.
func encodeWantMembers(from sender) []byte {
	return encode(&gossippb.Want{Cluster: clusterBytes(from.cluster), Node: from.node[:]}, formatVersion, kindWantMembers)
}
