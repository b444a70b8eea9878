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

// Config is raftgroup.Config, which documents the fields and is converted to it.
type Config struct {
	Cluster           func() id.Cluster
	Node              id.Node
	Incarnation       uint64
	RaisedIncarnation func() uint64
	NameOf            func(id.Structure) string
	Log               api.LogStore
	Snapshots         *snapshot.Store
	Network           api.Network
	Directory         api.Directory
	Clock             api.Clock
	BootClock         api.Clock
	Wall              func() time.Time
	Random            io.Reader
	Logger            *slog.Logger
	Events            func(api.Event)
	Removed           func(id.Node) bool
	Held              func() bool
	Sites             func() map[id.Node]string
	FeatureLevel      func(id.Node) (level uint32, known bool)
	Unhosted          func(id.Group)
	StartDeferred     func(context.Context, api.Genesis) error
	Tasks             api.Tasks

	Workers                     int
	ElectionTicks               int
	HeartbeatTicks              int
	SlowClockThreshold          int
	SlowClockPause              int
	RTT                         func(id.Node) (time.Duration, bool)
	Distant                     func(id.Node) bool
	TickInterval                time.Duration
	ObserveCommit, ObserveApply func(time.Duration)
	CompactionTail              uint64
	CompactionBytes             uint64
	ReclaimBytes                int64
	MaxUnwritten                int64
	MaxPending                  int64
	MaxUndelivered              int64
	SessionTimeout              time.Duration
	SnapshotTimeout             time.Duration
	CallTimeout                 time.Duration
	QuietAfter                  time.Duration
	ReplaceAfter                time.Duration
	BalanceAfter                time.Duration
	DisableBalancing            bool
	SnapshotBandwidth           int64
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
	c.HeartbeatTicks = cmp.Or(c.HeartbeatTicks, 1)
	c.TickInterval = cmp.Or(c.TickInterval, 100*time.Millisecond)
	c.CompactionTail = cmp.Or(c.CompactionTail, 1024)
	c.CompactionBytes = cmp.Or(c.CompactionBytes, 128<<20)
	c.ReclaimBytes = cmp.Or(c.ReclaimBytes, 1<<20)
	c.MaxUnwritten = cmp.Or(c.MaxUnwritten, 256<<20)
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
