// Package archiving is every node's part in continuous archiving, and the RPCs of an archiver. Package archive
// has the archiver itself, and docs/design/archive.md the design.
//
// A node answers polls with the changes of its replicas, and keeps the log that is not archived yet. From the polls
// it also derives the archive's lag, so that it can report an archiver that has stopped.
package archiving

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/copycat-replication/copycat/gossip"
	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/node/cluster/peers"
	"github.com/copycat-replication/copycat/internal/node/disk/datadir"
	"github.com/copycat-replication/copycat/internal/node/rpc"
	"github.com/copycat-replication/copycat/internal/transport"
	"github.com/copycat-replication/copycat/raftgroup"
)

const (
	// pinLifetime is how long the log is kept for an archive that nobody writes.
	pinLifetime = 10 * time.Minute
	// lateAfter, plus three intervals, is the lag that raises a warning. A takeover needs less.
	lateAfter = 20 * time.Second
	// silentAfter, plus three intervals, is how long an archive counts as polled.
	silentAfter = 15 * time.Second
	// recordEvery is how often the time of a current archive is written to the data directory.
	recordEvery = 5 * time.Minute
	endTimeout  = 5 * time.Second
)

// Config has the parts of the node.
type Config struct {
	Dir       *datadir.Dir
	Host      *raftgroup.Host
	Transport *transport.Transport
	Peers     *peers.View
	Wall      func() time.Time
	Log       *slog.Logger
}

// Service is safe for concurrent use.
type Service struct {
	Config

	mu         sync.Mutex
	archives   map[string]*archive // by ID; "" stands for one whose ID is not known
	candidates map[*Candidate]bool // the archivers in this process
	serial     uint64              // of candidates and answers
	refusal    string              // why the last archiver in this process has given up
	notices    map[Cause]notice
	clock      heardClock

	// The data directory keeps these. They are replaced, and never changed.
	ancestors   []string
	directories map[string]string // the archive's ID by the directory's path
}

// archive is what the polls have said about one archive. Its times are of this node's monotonic clock.
type archive struct {
	polled, worked time.Time // worked is the last poll of an established archiver
	covered        time.Time // when it last held everything, or else when it was first heard of
	complete       bool      // covered is the former
	interval       time.Duration
	worker         string // the established archiver, until it resigns
	node           id.Node
	orphaned       bool // its polls have stopped because that node is down, so nobody has chosen to end them
	failure        string
	cause          Cause
	resume         Resume
	hurried        time.Time // when this node has last asked the worker for an early round

	pins  map[id.Group]uint64
	sent  map[id.Group]Report // the sum of the answers up to token
	token uint64
}

// New returns the service, which remembers an archive from the data directory.
func New(cfg Config) *Service {
	s := &Service{Config: cfg, archives: map[string]*archive{}, candidates: map[*Candidate]bool{}, notices: map[Cause]notice{}}
	s.directories = cfg.Dir.Identity().ArchiveDirs
	s.LearnAncestors(cfg.Dir.Identity().Ancestors)
	s.serial = cfg.Dir.Identity().Incarnation << 32 // no token of an earlier process is repeated
	if at := cfg.Dir.Identity().Archived; at != 0 {
		s.archives[""] = &archive{covered: time.Now().Add(-max(cfg.Wall().Sub(time.Unix(at, 0)), 0))}
	}
	return s
}

// Status is what a node knows of the cluster's archive.
type Status struct {
	Expected bool // an archiver has run, and nobody has said that archiving has ended
	Lag      time.Duration
	Late     bool   // the lag deserves a warning
	Covered  int64  // when the archive last held everything, in Unix seconds; zero if that is not known
	Archiver string // the node that works, or empty
	Failure  string // also has the notices
	Cause    Cause  // of the failure, or else of the first notice
}

// Status describes the worst of the archives that are being polled or are orphaned, or else the one that was polled
// last. So an archive that another has replaced raises no warning.
func (s *Service) Status() (st Status) {
	s.mu.Lock()
	defer s.mu.Unlock()
	now, last := time.Now(), s.lastPolledLocked()
	if last == nil {
		return Status{}
	}
	st.Failure = s.refusal
	var worst *archive
	for name, a := range s.archives {
		if a != last && a.isSilent(now) && !a.orphaned {
			continue
		}
		if a.failure > st.Failure {
			st.Failure = a.failure
			st.Cause = a.cause
		}
		if name != "" && (worst == nil || a.covered.Before(worst.covered)) {
			worst = a
		}
	}
	if worst == nil {
		worst = last
	}
	st.Expected, st.Lag = true, now.Sub(worst.covered)
	st.Late = st.Lag > lateAfter+3*worst.interval
	if worst.complete {
		st.Covered = s.Wall().Add(-st.Lag).Unix()
	}
	if worst.worker != "" && !worst.isSilent(now) {
		st.Archiver = worst.node.String()
	}
	s.addNoticesLocked(&st)
	return st
}

func (a *archive) isSilent(now time.Time) bool { return now.Sub(a.polled) > silentAfter+3*a.interval }

func (s *Service) lastPolledLocked() (last *archive) {
	for _, a := range s.archives {
		if last == nil || a.polled.After(last.polled) {
			last = a
		}
	}
	return last
}

// Tick lets pins lapse, and keeps the data directory's record current. The node calls it every second.
func (s *Service) Tick() {
	nodes := s.Peers.Expected()
	s.mu.Lock()
	last := s.lastPolledLocked()
	for _, a := range s.archives {
		isDown := slices.ContainsFunc(nodes, func(n gossip.Node) bool { return n.ID == a.node && !n.Alive && !n.Left })
		a.orphaned = isDown && (a.orphaned || !a.isSilent(time.Now()))
		if len(a.pins) > 0 && time.Since(a.worked) > pinLifetime {
			s.unpinLocked(a)
		}
	}
	maps.DeleteFunc(s.archives, func(_ string, a *archive) bool {
		inUse := a == last || a.orphaned || len(a.pins) > 0
		return !inUse && time.Since(a.polled) > pinLifetime
	})
	s.mu.Unlock()
	st, recorded := s.Status(), s.Dir.Identity().Archived
	s.storeMemory()
	outdated := st.Covered != 0 && time.Unix(st.Covered, 0).Sub(time.Unix(recorded, 0)).Abs() >= recordEvery
	if st.Expected && (recorded == 0 || outdated) {
		if err := s.record(); err != nil {
			s.Log.Debug("the archive's time was not recorded", "error", err) // a failed disk has its own condition
		}
	}
}

func (s *Service) record() error {
	return s.Dir.Change(func(i *datadir.Identity) {
		st := s.Status()
		if st.Covered != 0 && i.LastBackup > s.Wall().Unix() {
			i.LastBackup = 0 // a clock that was ahead has recorded it, and it would hide the age of later backups
		}
		i.Archived, i.LastBackup = 0, max(i.LastBackup, st.Covered)
		if st.Expected {
			i.Archived = s.Wall().Add(-st.Lag).Unix()
		}
	})
}

func (s *Service) unpinLocked(a *archive) {
	pins := a.pins
	a.pins = nil
	for g := range pins {
		_, _ = s.pinLocked(g) // a replica that is gone has no pin
	}
}

// pinLocked gives a replica the lowest pin of all archives, and returns the last index of its log.
func (s *Service) pinLocked(g id.Group) (last uint64, _ error) {
	var from uint64
	for _, a := range s.archives {
		if pin := a.pins[g]; pin != 0 && (from == 0 || pin < from) {
			from = pin
		}
	}
	return s.Host.KeepLog(g, from)
}

// Serve answers the RPCs of this package.
func (s *Service) Serve(ctx context.Context, from id.Node, method uint16, request []byte) ([]byte, error) {
	switch method {
	case rpc.MethodArchiveTail:
		return s.serveTail(ctx, request)
	case rpc.MethodArchiveHurry:
		return s.serveHurry(string(request)), nil
	case rpc.MethodArchiveEnd:
		if err := s.forget(); err != nil {
			return []byte(refused + err.Error()), nil
		}
		return nil, nil
	}
	var p poll
	if err := json.Unmarshal(request, &p); err != nil {
		return nil, fmt.Errorf("%w: %w", transport.ErrMalformed, err)
	}
	return json.Marshal(s.answer(from, p))
}

// End implements archive.End.
func (s *Service) End(ctx context.Context) error {
	return errors.Join(rpc.AskAll(ctx, endTimeout, s.Peers.Expected(), func(ctx context.Context, n gossip.Node) error {
		if n.Left && !n.Alive {
			return nil
		}
		answer, err := s.Transport.Call(ctx, n.ID, rpc.MethodArchiveEnd, nil)
		refusal, isRefusal := strings.CutPrefix(string(answer), refused)
		switch {
		case err != nil && !n.Alive && n.NonVoting: // a client that may never return
		case err != nil:
			return fmt.Errorf("node %s was not told that archiving has ended: %w", n.ID, err)
		case isRefusal:
			return fmt.Errorf("node %s: %s", n.ID, refusal)
		}
		return nil
	})...)
}

// refused starts a refusal to end.
const refused = "refused: "

func (s *Service) forget() error {
	covered := s.Status().Covered
	s.mu.Lock()
	for c := range s.candidates {
		if c.cause != CauseDirectory { // such a candidate waits for this call, and then begins a new archive
			s.mu.Unlock()
			return errors.New("it still runs an archiver: stop that first")
		}
	}
	for _, a := range s.archives {
		s.unpinLocked(a)
	}
	clear(s.archives)
	clear(s.notices)
	s.refusal = ""
	s.directories = nil
	s.mu.Unlock()
	return s.Dir.Change(func(i *datadir.Identity) {
		i.Archived = 0
		i.ArchiveDirs = nil
		i.LastBackup = max(i.LastBackup, covered)
	})
}
