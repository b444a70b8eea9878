package node

import (
	"cmp"
	"context"
	"crypto/rand"
	"io"
	"net"
	"time"

	"github.com/copycat-replication/copycat/gossip"
	"github.com/copycat-replication/copycat/internal/vfs"
	"github.com/copycat-replication/copycat/raftgroup/api"
	"github.com/copycat-replication/copycat/wal"
)

// Environment is what a node takes from its machine. Tests supply parts that fail, or that run in virtual time.
type Environment struct {
	FS     vfs.FS        // nil: the operating system's
	Cold   wal.ColdStore // nil: Badger, on the operating system's file system
	Lookup func(ctx context.Context, host string) (addresses []string, err error)

	Network   gossip.Network   // nil: the operating system's
	Control   net.Listener     // nil: a socket in the data directory
	BootClock api.Clock        // nil: the operating system's
	Wall      func() time.Time // the time of day; nil: time.Now
	Entropy   io.Reader        // for a new node's ID; nil: crypto/rand

	LevelsBehind       uint32 // the node advertises a feature level that much lower, and serves no node that dials out, like an earlier release
	SlowClockThreshold int    // see raftgroup.Config; 0: its default
	LogCacheBytes      int64  // see wal.Options.CacheBytes; 0: a share of the memory budget
	OverwriteBuffers   bool   // see largebuf.Pool.Overwrite
}

// isSimulated reports whether the network is a test's own, which no other machine or user can reach.
func (e *Environment) isSimulated() bool { return e.Network != nil }

type environmentKey struct{}

// WithEnvironment returns a context for Start, or for copycat.NewCopyCatContext, that carries env.
func WithEnvironment(ctx context.Context, env Environment) context.Context {
	return context.WithValue(ctx, environmentKey{}, env)
}

func environmentOf(ctx context.Context) Environment {
	env, _ := ctx.Value(environmentKey{}).(Environment)
	env.FS = cmp.Or[vfs.FS](env.FS, vfs.OS{})
	env.Entropy = cmp.Or(env.Entropy, rand.Reader)
	if env.Lookup == nil {
		env.Lookup = net.DefaultResolver.LookupHost
	}
	if env.BootClock == nil {
		env.BootClock = newBootClock()
	}
	return env
}
