package copycat

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/singleflight"

	"github.com/copycat-replication/copycat/catalog"
	"github.com/copycat-replication/copycat/gossip"
	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/datadir"
	"github.com/copycat-replication/copycat/internal/fault"
	"github.com/copycat-replication/copycat/internal/nodestatus"
	"github.com/copycat-replication/copycat/internal/vfs"
	"github.com/copycat-replication/copycat/raftgroup"
	"github.com/copycat-replication/copycat/snapshot"
	"github.com/copycat-replication/copycat/transport"
	"github.com/copycat-replication/copycat/wal"
)

// node is the one implementation of CopyCat. It wires the layers, and has no
// logic of its own beyond their life cycle.
type node struct {
	cfg *Config
	env environment
	log *slog.Logger

	certificates   atomic.Pointer[ownCertificates] // of cfg.TLS
	configWarnings []Condition

	files     *vfs.Guard // env.fs, for everything that changes the data directory
	logLoss   error      // what the log was missing at the start; nil: nothing
	dir       *datadir.Dir
	wal       *wal.Log
	snapshots *snapshot.Store
	transport *transport.Transport
	gossip    atomic.Pointer[gossip.Gossip]
	host      atomic.Pointer[raftgroup.Host]
	catalog   atomic.Pointer[catalog.Service]
	ready     atomic.Bool // the node belongs to a cluster and answers
	leaving   atomic.Bool // Leave runs, or has ended well

	tenure  tenure
	monitor monitor
	meters  meters
	events  eventBus
	socket  *nodestatus.Server // for the command copycat; nil: there is none
	births  singleflight.Group // subscriptions to one structure that nobody knows yet

	services services

	ctx      context.Context // of calls that wait: ends with Shutdown
	cancel   context.CancelFunc
	shutdown sync.Once
}

// NewCopyCat starts a node. On a data directory that has been in a cluster it
// returns when its log is read, and finds the cluster again by itself. On an empty one it
// starts a cluster if there are no peers, and otherwise waits up to
// Config.JoinTimeout for one of them: ErrNoCluster if none answers, unless
// Config.Bootstrap lets it start a cluster then.
//
// Other errors: ErrConfig, ErrDataDir (which ErrLocked, ErrNewerFormat and
// errors of the file system come wrapped in), ErrAddressInUse, ErrListen,
// ErrWrongCluster, ErrDuplicateNode, ErrDiskFull and ErrStorageFailed. After an error nothing is left running, and the
// directory can be used again.
func NewCopyCat(config *Config) (CopyCat, error) {
	return newNode(config, environment{fs: vfs.OS{}})
}

// NewCopyCatContext is NewCopyCat, but stops waiting for DNS and peers when ctx ends, and returns
// ctx's error then. Once it has returned a node, ctx has no effect.
func NewCopyCatContext(ctx context.Context, config *Config) (CopyCat, error) {
	return newNodeContext(ctx, config, environment{fs: vfs.OS{}})
}

func newNode(config *Config, env environment) (CopyCat, error) {
	return newNodeContext(context.Background(), config, env)
}

func newNodeContext(ctx context.Context, config *Config, env environment) (CopyCat, error) {
	if config == nil {
		return nil, fault.Config("config is nil")
	}
	cfg := config.withDefaults()
	if err := cfg.validate(); err != nil {
		return nil, err
	}
	warnings := cfg.correctInput()
	// Files are opened as long as the node runs; the program may change its
	// working directory meanwhile.
	dir, err := filepath.Abs(cfg.CopyCatDataDir)
	if err != nil {
		return nil, fmt.Errorf("start CopyCat: %w: %s: %w", ErrDataDir, cfg.CopyCatDataDir, err)
	}
	cfg.CopyCatDataDir = filepath.ToSlash(dir)
	if env.lookup == nil {
		env.lookup = net.DefaultResolver.LookupHost
	}
	n := &node{cfg: cfg, env: env, log: cfg.Logger, files: vfs.NewGuard(env.fs), configWarnings: warnings}
	n.ctx, n.cancel = context.WithCancel(context.Background())
	detach := context.AfterFunc(ctx, n.cancel)
	if err = ctx.Err(); err == nil {
		err = n.start()
	}
	if !detach() {
		err = ctx.Err()
	}
	if err != nil {
		n.Shutdown()
		return nil, fmt.Errorf("start CopyCat: %w", err)
	}
	return n, nil
}

func (n *node) start() error {
	own, err := n.findAddress()
	if err != nil {
		return err
	}
	if n.dir, err = datadir.Open(n.files, n.cfg.CopyCatDataDir, time.Now(), rand.Reader); err != nil {
		return err
	}
	self := n.dir.Identity()
	n.log = n.log.With("self", self.NodeID)
	if err := n.openStores(); err != nil {
		return err
	}
	n.watchCertificates(own)
	if err := n.listen(self, own); err != nil {
		return err
	}
	if err := n.claimID(self); err != nil {
		return err
	}
	if err := n.startEngine(self); err != nil {
		return err
	}
	if err := n.enterCluster(self); err != nil {
		return err
	}
	n.startMonitor()
	n.serveStatus(self)
	self = n.dir.Identity() // with cluster and ports
	n.log.Info("node started", "cluster", self.ClusterID, "incarnation", self.Incarnation,
		"address", n.advertised(n.cfg.AdvertiseCopyCatPort, self.CopyCatPort), "gossip", n.advertised(n.cfg.AdvertiseGossipPort, self.GossipPort), "dir", n.cfg.CopyCatDataDir)
	return nil
}

func (n *node) startEngine(self datadir.Identity) error {
	memory := n.cfg.memoryShares()
	h, err := raftgroup.NewHost(raftgroup.Config{
		Cluster: func() id.Cluster { return n.dir.Identity().Cluster },
		Node:    self.Node, Incarnation: self.Incarnation, RaisedIncarnation: n.tenure.raised.Load, Log: n.wal, Snapshots: n.snapshots,
		Network: outbound{n.transport}, Directory: engineDirectory{directory{n.gossip.Load()}, n}, Clock: systemClock{}, Logger: n.log,
		ObserveCommit: n.meters.commit.Observe, ObserveApply: n.meters.apply.Observe,
		RTT: n.transport.RTT, Distant: n.distant, Events: n.events.tell, Removed: n.isRemoved, Unhosted: n.unhosted,
		MaxPending: memory.pending, MaxUnwritten: memory.unwritten, MaxUndelivered: memory.undelivered,
		ReplaceAfter: n.cfg.ReplaceAfter, SnapshotBandwidth: n.cfg.SnapshotBandwidth, DisableBalancing: n.cfg.DisableBalancing,
		SessionTimeout: n.env.sessionTimeout, FeatureLevel: n.featureLevel,
	})
	if err != nil {
		return fmt.Errorf("%w: %s: %w", ErrDataDir, n.cfg.CopyCatDataDir, err)
	}
	n.host.Store(h)
	c, err := catalog.New(catalog.Config{
		Node: self.Node, Engine: catalog.ForHost(h), Network: outbound{n.transport}, Directory: directory{n.gossip.Load()},
		Clock: systemClock{}, Logger: n.log, Deferral: deferral{n},
	})
	if err != nil {
		return err
	}
	n.catalog.Store(c)
	h.Start()
	return nil
}

// Shutdown implements CopyCat. It also takes down a node that did not come up
// whole.
func (n *node) Shutdown() {
	n.shutdown.Do(func() {
		n.cancel()
		if n.ready.Load() { // else it has not come up
			n.log.Info("node shuts down")
		}
		n.monitor.running.Wait()
		var errs []error
		if n.socket != nil {
			errs = append(errs, n.socket.Close())
		}
		// Subscriptions first, while the layers below can still serve them;
		// then the network; the disk last.
		if c := n.catalog.Load(); c != nil {
			errs = append(errs, c.Close())
		}
		if h := n.host.Load(); h != nil {
			errs = append(errs, h.Close())
		}
		n.events.close()
		n.ready.Store(false)
		if g := n.gossip.Load(); g != nil {
			errs = append(errs, g.Close())
		}
		if n.transport != nil {
			errs = append(errs, n.transport.Close())
		}
		if n.wal != nil {
			healthy := n.wal.LastHealth() == nil
			if errs = append(errs, n.wal.Close()); healthy && n.wal.Position().Batch > 0 {
				errs = append(errs, n.recordLogPosition())
			}
		}
		if n.snapshots != nil {
			errs = append(errs, n.snapshots.Close())
		}
		if n.dir != nil {
			errs = append(errs, n.dir.Close())
		}
		errs = append(errs, n.files.Close())
		if err := errors.Join(errs...); err != nil {
			n.log.Error("shutdown", "error", err)
		}
	})
}
