// Package mirror lets a process that is no node open ready-made structures through a node's control protocol.
//
// A Subscription loads an export of the group into the state machine, and applies the committed entries after
// it. So it adds no replica, and reading opens no session. A node with a replica commits each change in a
// session of its own, and the Subscription finds the result at that entry.
package mirror

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/control/inquiry"
	"github.com/copycat-replication/copycat/internal/control/nodestatus"
	"github.com/copycat-replication/copycat/internal/sys/iolock"
	"github.com/copycat-replication/copycat/internal/sys/pace"
	"github.com/copycat-replication/copycat/raftgroup"
)

// timerGrace is how long a Subscription that nobody reads leaves a due timer to the structure's real subscribers.
const timerGrace = time.Second

// followDelay lets a short command end before it would abandon a connection, which the node logs.
const followDelay = 250 * time.Millisecond

// Node stands in for a copycat.CopyCat in the Open function of a structure, which creates one only with Create.
// It supports no other use of that interface.
type Node struct {
	copycat.CopyCat
	Dir      string           // or host:port
	Name     string           // to open
	ID       id.Structure     // that Name stands for
	Timeout  time.Duration    // of each request, but not of a transfer
	Freeing  bool             // the changes add no data, and may use the disk reserve
	Raise    bool             // the structure may be raised to the feature level that its kind or a change needs
	Create   string           // the kind as which Open creates the structure, which must not exist; empty: it must
	MayExist bool             // Create accepts a structure that exists
	Keyring  *copycat.Keyring // for the caller to pass to Open
	// Snapshots are the Raft groups for which Open stores a snapshot, whether or not one is due.
	Snapshots []id.Structure

	main   *Subscription // of Name
	answer inquiry.Answerer
	leased *nodestatus.Held // the session of all changes, after Lease
}

// Open loads the named structure into m. ctx bounds the call, and supplies its values to the Subscription.
// ring is nil unless the structure is encrypted. It never leaves this process.
func (n *Node) Open(ctx context.Context, name string, m raftgroup.ReplayMachine, ring *copycat.Keyring) (*Subscription, error) {
	s := &Subscription{node: n, machine: m, ring: ring, errs: make(chan error, 1)}
	err := n.create(ctx, m)
	if err != nil {
		return nil, err
	}
	if s.at, err = call(ctx, n, nodestatus.Locate, n.idOf(name)); err != nil {
		return nil, err
	}
	if err := s.loadLocked(ctx); err != nil {
		return nil, err
	}
	if n.NeedsSnapshot(name) {
		if err := s.uploadLocked(ctx, s.writeSnapshot); err != nil {
			return nil, fmt.Errorf("store a snapshot: %w", err)
		}
	}
	if name == n.Name {
		n.main = s
	}
	ctx, s.stop = context.WithCancel(context.WithoutCancel(ctx))
	go s.run(ctx)
	return s, nil
}

func (n *Node) idOf(name string) id.Structure {
	if name == n.Name {
		return n.ID
	}
	return *copycat.NamedID(name)
}

// Location returns that of the structure Name, once it is open.
func (n *Node) Location() nodestatus.Location { return n.main.at }

// Owner returns the node of a session of the structure Name, once it is open.
func (n *Node) Owner(session copycat.SessionID) id.Node {
	n.main.mu.Lock()
	defer n.main.mu.Unlock()
	return n.main.replay.Owner(session)
}

func call[Request, Answer any](ctx context.Context, n *Node, op nodestatus.Operation[Request, Answer], req Request) (Answer, error) {
	ctx, cancel := context.WithTimeout(ctx, n.Timeout)
	defer cancel()
	return op.Call(ctx, n.Dir, req)
}

// Subscription has the methods of copycat.Subscription that structures use, except those for sessions.
type Subscription struct {
	node    *Node
	at      nodestatus.Location
	machine raftgroup.ReplayMachine
	ring    *copycat.Keyring
	errs    chan error
	stop    context.CancelFunc

	mu     iolock.Mutex // held across requests, so that no entry passes before its proposer looks for it
	replay *raftgroup.Replay
	wrote  bool // it has added to the log
	torn   bool // after an error, the machine may not have the state of replay
}

// ErrLost wraps the error that has ended a Subscription.
var ErrLost = errors.New("cannot follow the structure any more")

// run applies entries as they commit.
func (s *Subscription) run(ctx context.Context) {
	defer close(s.errs)
	err := pace.Sleep(ctx, followDelay)
	for err == nil {
		req := nodestatus.TailRequest{Location: s.at, After: s.Position().Index(), Wait: true}
		if deadline := s.machine.NextDeadline(); !deadline.IsZero() && deadline.Year() < 9999 {
			req.Deadline = deadline.Add(timerGrace)
		}
		waiting, cancel := context.WithTimeout(ctx, s.node.Timeout+2*nodestatus.TailWait)
		_, err = nodestatus.Tail.Call(waiting, s.node.Dir, req)
		if cancel(); err == nil {
			err = s.sync(ctx, timerGrace)
		}
	}
	if err != nil && ctx.Err() == nil {
		s.errs <- fmt.Errorf("%w: %w", ErrLost, err)
	}
	<-ctx.Done()
}

func (s *Subscription) loadLocked(ctx context.Context) error {
	export, err := nodestatus.Export.Open(ctx, s.node.Dir, nodestatus.ExportRequest{Location: s.at, Patience: s.node.Timeout}, nil)
	if err != nil {
		return err
	}
	defer func() { _ = export.Close() }() // it was only read
	replay, err := raftgroup.NewReplay(export, s.at.Cluster, s.at.Group, s.machine, s.ring)
	s.torn = err != nil
	if err == nil {
		s.replay = replay
	}
	return err
}

// catchUpLocked applies all that was committed before the call. It returns the results of the entry at index
// unless a snapshot has covered it, and the leader's log time.
func (s *Subscription) catchUpLocked(ctx context.Context, index uint64) (results []any, now time.Time, _ error) {
	for goal := uint64(0); goal == 0 || s.replay.Position().Index() < goal; {
		tail, err := call(ctx, s.node, nodestatus.Tail, nodestatus.TailRequest{Location: s.at, After: s.replay.Position().Index()})
		if err == nil && tail.Compacted {
			err = s.loadLocked(ctx)
		}
		if err != nil {
			return nil, now, err
		}
		if goal == 0 {
			goal, now = tail.Index, tail.Time
		}
		for _, entry := range tail.Entries {
			applied, err := s.replay.Apply(entry)
			if err != nil {
				s.torn = true
				return nil, now, err
			}
			if s.replay.Position().Index() == index {
				results = applied
			}
		}
	}
	return results, now, nil
}

// Read treats every level but LocalRead as linearizable.
func (s *Subscription) Read(ctx context.Context, level copycat.ReadLevel) error {
	if level == copycat.LocalRead {
		return nil
	}
	return s.sync(ctx, 0)
}

// sync catches up. A timer fires at a log entry, which only a subscriber asks for, so sync has one written
// for a timer that is overdue by grace.
func (s *Subscription) sync(ctx context.Context, grace time.Duration) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	_, now, err := s.catchUpLocked(ctx, 0)
	if deadline := s.machine.NextDeadline(); err != nil || deadline.IsZero() || deadline.After(now.Add(-grace)) {
		return err
	}
	if _, err = s.commitLocked(ctx, nil); err != nil {
		return fmt.Errorf("expire what is due: %w", err)
	}
	return nil
}

// Propose is copycat.Subscription.Propose.
func (s *Subscription) Propose(ctx context.Context, change []byte) (any, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	results, err := s.commitLocked(ctx, change)
	switch {
	case err != nil:
		return nil, err
	case len(results) == 0:
		return nil, copycat.ErrNoResult
	}
	return results[0], nil
}

func (s *Subscription) commitLocked(ctx context.Context, change []byte) ([]any, error) {
	p := nodestatus.Proposal{Location: s.at, Change: change, Freeing: s.node.Freeing, Encrypted: s.ring != nil}
	if change != nil && s.node.leased != nil {
		p.In, p.Lease = s.node.leased, &nodestatus.Lease{}
	}
	if p.Encrypted && change != nil {
		if err := s.sealLocked(ctx, &p); err != nil {
			return nil, err
		}
	}
	done, err := call(ctx, s.node, nodestatus.Propose, p)
	switch {
	case err != nil:
		return nil, fmt.Errorf("%w: %w", copycat.ErrOutcomeUnknown, err)
	case done.Refusal != "":
		return nil, done.Refusal
	}
	s.wrote = true
	results, _, err := s.catchUpLocked(ctx, done.Index)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", copycat.ErrNoResult, err)
	}
	return results, nil
}

// sealLocked has a node open a session, and encrypts p's change for it.
func (s *Subscription) sealLocked(ctx context.Context, p *nodestatus.Proposal) error {
	opened, err := call(ctx, s.node, nodestatus.Propose, nodestatus.Proposal{Location: s.at, Encrypted: true, Hold: true})
	switch {
	case err != nil:
		return err
	case opened.Held == nil:
		return cmp.Or(opened.Refusal, "the node has opened no session")
	}
	if _, _, err = s.catchUpLocked(ctx, 0); err != nil { // for the session's key
		return err
	}
	p.In = opened.Held
	p.Change, err = s.replay.Seal(copycat.SessionID(p.In.Session), p.Change, rand.Reader)
	return err
}

// ProposeInSession is Propose. No caller can have learned of a session.
func (s *Subscription) ProposeInSession(ctx context.Context, _ copycat.SessionID, change []byte) (any, error) {
	return s.Propose(ctx, change)
}

// Position covers all that the machine has applied.
func (s *Subscription) Position() copycat.Position {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.replay.Position()
}

// MaxProposalBytes returns that setting of the node.
func (s *Subscription) MaxProposalBytes() int { return s.at.MaxProposalBytes }

// DiskFull is nil: a mirror stores nothing.
func (*Subscription) DiskFull() error { return nil }

// AvailableFeatureLevel is copycat.Subscription.AvailableFeatureLevel.
func (s *Subscription) AvailableFeatureLevel() uint32 {
	s.mu.Lock()
	defer s.mu.Unlock()
	return max(s.at.Level, s.replay.FeatureLevel())
}

// RequireFeatureLevel raises nothing without Node.Raise, so that a command never ends the chance of a rollback.
func (s *Subscription) RequireFeatureLevel(ctx context.Context, level uint32) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.node.Raise && s.replay.FeatureLevel() < level {
		done, err := call(ctx, s.node, nodestatus.Propose, nodestatus.Proposal{Location: s.at, Require: level})
		if err := refused(done, err); err != nil {
			return err
		}
		if _, _, err = s.catchUpLocked(ctx, 0); err != nil {
			return err
		}
	}
	if s.replay.FeatureLevel() < level {
		return fmt.Errorf("%w: the structure is below feature level %d", errors.ErrUnsupported, level)
	}
	return nil
}

// Errors has at most one, which is ErrLost. It closes after Unsubscribe.
func (s *Subscription) Errors() <-chan error { return s.errs }

// Unsubscribe stores a snapshot if one is due, and stops following. The snapshot comes first, because
// the handle stops its machine once Errors has closed, and a stopped machine refuses a capture.
func (s *Subscription) Unsubscribe(ctx context.Context) error {
	defer s.stop()
	if ctx.Err() == nil {
		_ = s.compact(ctx) // the next command tries again
	}
	return nil
}

// QuorumContext returns ctx: each request has its own timeout.
func (*Subscription) QuorumContext(ctx context.Context) (context.Context, context.CancelFunc) {
	return ctx, func() {}
}

// ReadTime is unsupported.
func (*Subscription) ReadTime(context.Context) (time.Time, error) {
	return time.Time{}, errors.ErrUnsupported
}

// Session is unsupported.
func (*Subscription) Session(context.Context) (*copycat.Session, error) {
	return nil, errors.ErrUnsupported
}

// CloseSession is unsupported.
func (*Subscription) CloseSession(context.Context, copycat.SessionID) error {
	return errors.ErrUnsupported
}
