package hostenv

import (
	"cmp"
	"context"
	"crypto/rand"
	"io"
	"log/slog"
	"time"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/raftgroup/api"
	"github.com/copycat-replication/copycat/snapshot"
)

// Config wires a host to the world. Zero numbers mean the defaults.
type Config struct {
	// Cluster returns the cluster's ID, which is part of every Position. A state machine's
	// subscription reads it once, when it begins. Default: the zero ID.
	Cluster     func() id.Cluster
	Node        id.Node
	Incarnation uint64 // of this process: greater than that of any earlier one on the same directory
	// RaisedIncarnation, if set, replaces Incarnation once it returns a greater value: peers
	// have seen that of another process of this node. It must not block.
	RaisedIncarnation func() uint64
	// NameOf, if set, returns the name that a subscription's errors show for a structure, or "". It must not block.
	NameOf    func(id.Structure) string
	Log       api.LogStore
	Snapshots *snapshot.Store
	Network   api.Network
	Directory api.Directory
	Clock     api.Clock // its differences are what counts: it must not jump
	// BootClock is like Clock, but also advances while the machine is suspended. The owners of sessions
	// count their TTLs on it. Default Clock.
	BootClock api.Clock
	// Wall gives the time of day that a leader stamps on entries, and that a replica
	// was made at. It may jump: nothing waits by it alone. Default Clock.Now.
	Wall   func() time.Time
	Random io.Reader // default crypto/rand
	Logger *slog.Logger
	// Events, if not nil, hears of what happens to groups. It is called from
	// their steps, several at a time, and must not block.
	Events func(api.Event)
	// Removed, if not nil, reports whether an operator has declared a node permanently gone. Leaders
	// then give up its replicas without waiting for ReplaceAfter. It must not block.
	Removed func(id.Node) bool
	// SaidFarewell, if not nil, reports whether a NonVoting node is down because it has shut down in order. It must not block.
	SaidFarewell func(id.Node) bool
	// HurryArchive, if not nil, is called again and again while a Compact waits for the log that KeepLog keeps.
	HurryArchive func(context.Context, id.Group)
	// Held, if not nil, keeps a group's only voter from campaigning while it returns true. Withholding messages
	// holds back all other replicas. It must not block.
	Held func() bool
	// Sites returns the data center of each voting node, including those that are down, if the cluster has
	// a primary and a standby site. Otherwise it returns nil. It must not block, and nobody changes the map.
	Sites func() map[id.Node]string
	// FeatureLevel returns the feature level that a node advertised last. It must not block.
	// Nil means that all nodes run this build.
	FeatureLevel func(id.Node) (level uint32, known bool)
	// FinalLevel returns the feature level below which the cluster can no longer be rolled back. It must not block.
	// Nil means that no upgrade is open.
	FinalLevel func() uint32
	// Unhosted, if not nil, hears of each message for a group that has no started replica here.
	// It must not block.
	Unhosted func(id.Group)
	// StartDeferred, if not nil, creates this node's replica of a group if it is a first voter that was never
	// created. The host calls it before it denies having a replica, and before it gets another one. Of the genesis,
	// only Group may be set. It blocks, and fails if it cannot tell yet.
	StartDeferred func(context.Context, api.Genesis) error
	// Tasks runs joins, and what else waits. Nil: goroutines.
	Tasks api.Tasks

	// Workers is the size of the pool that steps groups. Default 4: steps do
	// not block, except for rare reads of the log. A worker that blocks for a tick is replaced.
	Workers int
	// ElectionTicks is raft's, in calls of Tick; a heartbeat is due with each. Default
	// 10: with a tick of 100 ms a dead leader is noticed after 1 to 2 s.
	ElectionTicks int
	// SlowClockThreshold is how many groups of the node must be awake for its leaders to send
	// heartbeats every SlowClockPause ticks only. Each time as many groups more add a tick, up to twenty,
	// or twice ElectionTicks. While a quarter as many wait for a worker, commits in flight go before new proposals.
	// Default 512 and 3. Unless SlowClockPause is set, an overloaded node uses the longest pause from the threshold on.
	SlowClockThreshold int
	SlowClockPause     int
	// RTT gives the round-trip time to a node, where it has been measured.
	// Election time-outs follow it: they last five of those to the farthest voter,
	// up to five times ElectionTicks. Nil: they do not. It is called from the
	// groups' steps, several at a time, and must not block.
	RTT func(id.Node) (time.Duration, bool)
	// Distant reports whether a node is across a WAN link. Followers of a leader there campaign before
	// the election timeout if the whole node goes silent. It needs RTT, and is called like it. Nil: none is.
	Distant func(id.Node) bool
	// TickInterval is how often Start calls Tick. Default 100 ms.
	TickInterval time.Duration
	// ObserveCommit, if set, gets the age of the oldest proposal in each committed batch of this host.
	// ObserveApply, if set, gets the duration of each call of a state machine's Apply. Both are called
	// concurrently, and must not block.
	ObserveCommit, ObserveApply func(time.Duration)
	// CompactionTail is how many log entries before a snapshot stay, for
	// followers and cursors that lag a little, and CompactionBytes how far
	// behind the newest they may lie. Defaults 1,024 and 128 MiB. Beyond 8 MiB and the
	// snapshot's size, they stay only for a member or subscription that has not passed them.
	// Unless CompactionTail is set, the log also stays for every subscriber that is at most 4 MiB behind.
	CompactionTail  uint64
	CompactionBytes uint64
	// ReclaimBytes is how much dead data a replica may keep in its log and snapshots before it reclaims
	// the space without waiting for more writes. Default 1 MiB; negative: it always waits.
	ReclaimBytes int64
	// MaxUnwritten bounds the bytes of entries that wait for the disk, of all groups: above
	// it, appends of leaders elsewhere are dropped, and sent again; those of groups that have nothing there
	// above four times as much. A node that comes back gets what it lacks as fast as the network is.
	// Above twice as much, leaders here take one batch at a time. Default 256 MiB.
	MaxUnwritten int64
	// MaxFetched bounds the bytes of entries that replicas have had read from disk and have not used yet. Each read in
	// flight may exceed it by one entry. Default 32 MiB, and at least 4.
	MaxFetched int64
	// MaxPending bounds the bytes of all subscriptions' pending proposals, beyond 64 KiB plus one proposal
	// each. One subscription gets at most half. Default 0: only each subscription's window applies.
	MaxPending int64
	// MaxUndelivered bounds the bytes that all subscriptions read ahead or keep in commit channels, beyond
	// 256 KiB and one log entry each. Default 0: 5 MiB for each subscription.
	MaxUndelivered int64
	// SessionTimeout is how long a node must be gone before the sessions of its subscriptions
	// are expired; a minute at most once it has no replica, or is back with a new process.
	// Default ReplaceAfter, but a minute at least: longer than a restart.
	SessionTimeout time.Duration
	// SnapshotTimeout is how long a maker has before the next one is asked;
	// it doubles with each attempt. What SnapshotBandwidth costs the maker is added, or twice the time
	// of a snapshot that came late. Default 30 s.
	SnapshotTimeout time.Duration
	// CallTimeout bounds one call to another node. Default 5 s.
	CallTimeout time.Duration
	// QuietAfter is how long a group must have had nothing to do before it
	// falls quiet. Default 3 s; negative: never. Unless it is longer than the default, a group that is rarely
	// written does so right after each write, while an eighth of SlowClockThreshold groups are in use on the node.
	QuietAfter time.Duration
	// ReplaceAfter is how long neither raft nor gossip may have heard of a
	// replica, by its leader's clock, before it is replaced. Default one minute:
	// longer than a restart. A move for a better spread waits as long, five minutes at most.
	ReplaceAfter time.Duration
	// BalanceAfter is how long every voting node must have run before leaders and voters are evened out
	// inside data centers. Loads are compared twice in that time. Default 30 s.
	BalanceAfter time.Duration
	// DisableBalancing keeps balancing from moving anything to or from this node, or in the groups that it leads.
	DisableBalancing bool
	// SnapshotBandwidth bounds the bytes of snapshots that this node sends in a second,
	// those that it receives, and, while its log is being written, those of its state machines, so
	// that commits have room beside them. Default 64 MiB: half of a link of 1 Gbit/s.
	// Negative: no bound.
	SnapshotBandwidth int64
}

// WithDefaults fills in the fields that are zero.
func WithDefaults(c Config) Config {
	if c.Cluster == nil {
		c.Cluster = func() id.Cluster { return id.Cluster{} }
	}
	if c.Sites == nil {
		c.Sites = func() map[id.Node]string { return nil }
	}
	if c.Wall == nil && c.Clock != nil {
		c.Wall = c.Clock.Now
	}
	c.Random = cmp.Or(c.Random, rand.Reader)
	c.BootClock = cmp.Or(c.BootClock, c.Clock)
	c.Logger = cmp.Or(c.Logger, slog.New(slog.DiscardHandler))
	c.Workers = cmp.Or(c.Workers, 4)
	c.ElectionTicks = cmp.Or(c.ElectionTicks, 10)
	c.TickInterval = cmp.Or(c.TickInterval, 100*time.Millisecond)
	c.CompactionTail = cmp.Or(c.CompactionTail, 1024)
	c.CompactionBytes = cmp.Or(c.CompactionBytes, 128<<20)
	c.ReclaimBytes = cmp.Or(c.ReclaimBytes, 1<<20)
	c.MaxUnwritten = cmp.Or(c.MaxUnwritten, 256<<20)
	c.MaxFetched = cmp.Or(c.MaxFetched, 32<<20)
	c.SnapshotTimeout = cmp.Or(c.SnapshotTimeout, 30*time.Second)
	c.SlowClockThreshold = cmp.Or(c.SlowClockThreshold, 512)
	c.SlowClockPause = cmp.Or(c.SlowClockPause, 3)
	c.CallTimeout = cmp.Or(c.CallTimeout, 5*time.Second)
	c.QuietAfter = cmp.Or(c.QuietAfter, DefaultQuietAfter)
	c.ReplaceAfter = cmp.Or(c.ReplaceAfter, time.Minute)
	c.BalanceAfter = cmp.Or(c.BalanceAfter, 30*time.Second)
	c.SessionTimeout = cmp.Or(c.SessionTimeout, max(c.ReplaceAfter, ResubscribeTime))
	c.SnapshotBandwidth = cmp.Or(c.SnapshotBandwidth, 64<<20)
	return c
}

// ResubscribeTime is how long a program has to subscribe again after its node's start. Until then
// its old sessions tell that it has still to.
const ResubscribeTime = time.Minute

// DefaultQuietAfter is the default of Config.QuietAfter.
const DefaultQuietAfter = 3 * time.Second
