package hostenv

import (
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
	FeatureLevel      func(id.Node) (level uint32, known bool)
	Unhosted          func(id.Group)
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
	if c.Random == nil {
		c.Random = rand.Reader
	}
	if c.BootClock == nil {
		c.BootClock = c.Clock
	}
	if c.Wall == nil && c.Clock != nil {
		c.Wall = c.Clock.Now
	}
	if c.Logger == nil {
		c.Logger = slog.New(slog.DiscardHandler)
	}
	setDefault(&c.Workers, 4)
	setDefault(&c.ElectionTicks, 10)
	setDefault(&c.HeartbeatTicks, 1)
	setDefault(&c.TickInterval, 100*time.Millisecond)
	setDefault(&c.CompactionTail, 1024)
	setDefault(&c.CompactionBytes, 128<<20)
	setDefault(&c.ReclaimBytes, 1<<20)
	setDefault(&c.MaxUnwritten, 256<<20)
	setDefault(&c.SnapshotTimeout, 30*time.Second)
	setDefault(&c.SlowClockThreshold, 512)
	setDefault(&c.SlowClockPause, 3)
	setDefault(&c.CallTimeout, 5*time.Second)
	setDefault(&c.QuietAfter, 3*time.Second)
	setDefault(&c.ReplaceAfter, time.Minute)
	setDefault(&c.BalanceAfter, 30*time.Second)
	setDefault(&c.SessionTimeout, max(c.ReplaceAfter, ResubscribeTime))
	setDefault(&c.SnapshotBandwidth, 64<<20)
	return c
}

func setDefault[T comparable](v *T, to T) {
	var zero T
	if *v == zero {
		*v = to
	}
}

// ResubscribeTime is how long a program has to subscribe again after its node's start. Until then
// its old sessions tell that it has still to.
const ResubscribeTime = time.Minute
