// Package shardmap is the replicated list of a sharded.Store's servers and shards, and the policy that
// assigns one to the other. The state machine only swaps whole maps and tracks sessions. The policy runs
// in the proposer, so a later release can change it without making replicas diverge.
package shardmap

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/copycat-replication/copycat"
	pb "github.com/copycat-replication/copycat/internal/structure/shardedpb"
	"github.com/copycat-replication/copycat/internal/structure/shardset"
	"github.com/copycat-replication/copycat/structures/internal/base"
)

// Format identifies the shard map's commands and snapshots.
var Format = base.Format{Kind: base.ShardMap, Version: 1}

// Machine is the shard map's replicated state. Its zero value is a store that has not been created.
type Machine struct{ current atomic.Pointer[pb.Map] }

// Current returns the map, which is read-only. It needs no lock.
func (m *Machine) Current() *pb.Map {
	if current := m.current.Load(); current != nil {
		return current
	}
	return &pb.Map{}
}

// Clone returns a copy that shares only the read-only Inconsistent and Rebuilt.
func Clone(m *pb.Map) *pb.Map {
	c := *m
	c.Shards, c.Servers = nil, nil
	for _, a := range m.Shards {
		c.Shards = append(c.Shards, &pb.Assignment{Owners: slices.Clone(a.Owners), Serving: slices.Clone(a.Serving), Split: a.Split})
	}
	for _, s := range m.Servers {
		c.Servers = append(c.Servers, new(*s))
	}
	return &c
}

func valid(m *pb.Map) bool {
	return m.Initial <= m.Settled && m.Settled <= m.Target && m.Target <= shardset.MaxShards && len(m.Shards) == int(min(m.Settled+1, m.Target))
}

// Apply implements base.Machine. A command is an edited map, which is accepted if its version is still current.
func (m *Machine) Apply(c copycat.Commit, command []byte) (accepted bool) {
	old, next := m.Current(), new(pb.Map)
	if next.Unmarshal(command) != nil || next.Version != old.Version || !valid(next) {
		return false
	}
	unsettles := next.Settled < old.Settled && next.Store == old.Store // a restored map may be ahead of its shards
	if next.Initial == 0 || old.Initial != 0 && next.Initial != old.Initial || unsettles || next.Target < old.Target {
		return false
	}
	for _, s := range next.Servers {
		s.Session = cmp.Or(s.Session, uint64(c.Session))
	}
	m.install(next)
	return true
}

func (m *Machine) install(next *pb.Map) {
	next.Version++
	m.current.Store(next)
}

// OnSession implements copycat.SessionObserver. A server is down from the end of its session.
func (m *Machine) OnSession(c copycat.Commit, change copycat.SessionChange) {
	i := slices.IndexFunc(m.Current().Servers, func(s *pb.Server) bool { return s.Session == uint64(c.Session) })
	if i >= 0 && (change == copycat.SessionClosed || change == copycat.SessionExpired) {
		next := Clone(m.Current())
		next.Servers[i].RemoveAt = c.Time.UnixNano() + next.Servers[i].TakeoverAfter
		m.install(next)
	}
}

// NextDeadline implements copycat.TimerHandler.
func (m *Machine) NextDeadline() (first time.Time) {
	for _, s := range m.Current().Servers {
		if at := time.Unix(0, s.RemoveAt); !Up(s) && (first.IsZero() || at.Before(first)) {
			first = at
		}
	}
	return first
}

// OnTimer implements copycat.TimerHandler. It removes the servers that have been down for too long.
func (m *Machine) OnTimer(c copycat.Commit) {
	next := Clone(m.Current())
	next.Servers = slices.DeleteFunc(next.Servers, func(s *pb.Server) bool { return !Up(s) && s.RemoveAt <= c.Time.UnixNano() })
	m.install(next)
}

// Size estimates the snapshot.
func (m *Machine) Size() int64 { return int64(m.Current().Size()) + base.RecordOverhead }

// Capture implements base.Machine.
func (m *Machine) Capture() func(*base.Writer) {
	current := m.Current()
	return func(w *base.Writer) { w.Write(current) }
}

// Restore implements base.Machine.
func (m *Machine) Restore(from *base.Reader) (func(), error) {
	next := new(pb.Map)
	if err := from.Read(next); err != nil {
		return nil, fmt.Errorf("read shard map: %w", err)
	}
	if !valid(next) {
		return nil, errors.New("corrupt snapshot: inconsistent shard counts")
	}
	return func() { m.current.Store(next) }, nil
}

// Digest implements base.Machine.
func (m *Machine) Digest() base.Digest {
	shared := *m.Current()
	shared.Name, shared.Rebuilt = "", nil
	return base.Hash("", base.Encode(&shared))
}

// Find returns a node's entry, or nil.
func Find(m *pb.Map, node string) *pb.Server {
	for _, s := range m.Servers {
		if s.Node == node {
			return s
		}
	}
	return nil
}

// Up reports whether a server exists and has a session.
func Up(s *pb.Server) bool { return s != nil && s.RemoveAt == 0 }

// Involves reports whether a node must be subscribed to a shard.
func Involves(a *pb.Assignment, node string) bool {
	return slices.Contains(a.Owners, node) || slices.Contains(a.Serving, node)
}
