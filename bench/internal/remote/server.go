package remote

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/copycat-replication/copycat/bench/internal/load"
	"github.com/copycat-replication/copycat/bench/internal/measure"
	"github.com/copycat-replication/copycat/bench/internal/report"
)

// Variable, set in its environment, makes a system's program one node.
const Variable = "COPYCAT_BENCH_NODE"

// Verb is what a node is to do.
type Verb string

// The verbs, in the order of a run.
const (
	DoJoin     Verb = "join"
	DoStatus   Verb = "status"
	DoHandOver Verb = "hand over"
	DoLoad     Verb = "load" // begin to propose, without waiting for the end
	DoProgress Verb = "progress"
	DoCPUTime  Verb = "CPU time"
	DoCutShort Verb = "cut short" // the load: see load.Load.CutShort
	DoAwait    Verb = "await"     // the end of the load
	DoOpen     Verb = "open"      // a Client, instead of a load
	DoOpenMaps Verb = "open maps"
	DoCall     Verb = "call"
	DoClock    Verb = "clock"
	DoSchedule Verb = "schedule" // calls that may overlap
	DoStop     Verb = "stop"
)

// Request is what a node is asked.
type Request struct {
	Do    Verb
	Place *Place    // DoJoin
	Plan  load.Plan // DoJoin; its Proposers tell the system what to expect, and DoLoad decides
	To    int       // DoHandOver
	Call  Call      // DoCall
	Maps  Maps      // DoOpenMaps
	Lost  uint64    // DoStop: see load.Load.LostElsewhere
	// Structure is the one that DoHandOver is about.
	Structure int
	// Sent is for the DoJoin of a restarted node: its predecessor's answer to DoAwait.
	Sent uint64
	// Schedule is for DoSchedule, sorted by time.
	Schedule []ScheduledCall
	// Leaders, by structure, makes DoLoad run only this node's share of the plan. Nil: all of it.
	Leaders []int
	// Profile is the path, without extension, of the profiles that DoLoad writes. Empty: none.
	Profile string
}

// Answer is what it says.
type Answer struct {
	Error  string
	Status Status        // DoStatus
	Reply  Reply         // DoCall
	Lost   uint64        // DoAwait: proposals that failed, or did not come back
	Result report.Result // DoStop; without a load, only its Errors
	Part   *report.Part  // DoStop, after a load
	// Unsupported says that Error is a load.ErrUnsupported.
	Unsupported bool
	Protected   bool          // DoJoin: see Protector
	Sent        uint64        // DoAwait: see load.Load.Sent
	Clock       time.Duration // DoClock: the time since the node began to join
	// Replies has one for each call of DoSchedule.
	Replies  []TimedReply
	Progress Progress      // DoProgress
	CPUTime  time.Duration // DoCPUTime: since the process began
}

// Progress is how far a node is in the first structure.
type Progress struct {
	Leads    bool
	Term     uint64 // 0: unknown
	Applied  uint64 // changes
	Skipped  uint64 // see load.Consumer.Skipped
	Snapshot uint64 // see Snapshotter
}

// Status is how a node stands.
type Status struct {
	Leads  bool
	Led    []int  // the structures that this node leads; Leads is about the first
	Term   uint64 // of the first structure; 0: unknown
	Handed uint64 // changes that the subscribers have
	// Learner says that the node has no vote in the first structure.
	Learner bool
}

// Server is one node of a system.
type Server struct {
	System, Settings string // for the result
	Join             Join
	Subscribers      bool // a node can have several for a structure
	// Profile starts a CPU profile. Its stop function also writes a heap profile.
	Profile func(prefix string) (stop func() error)

	self   int
	joined time.Time
	center string // that is to lead
	client Client // nil before DoOpen or DoOpenMaps
	load   *load.Load
	sys    load.System // nil: it does not run

	ended         chan struct{} // closed: the load has, and what follows is of it; nil: there was none
	failed        error
	before, after measure.Usage // at both ends of the window
	peak          uint64        // of memory
}

var (
	errNotRunning = errors.New("node does not run")
	errNoLoad     = errors.New("node has had no load")
)

// Serve answers until its input ends. Then it ends the node and its load.
func (s *Server) Serve(ctx context.Context, in io.Reader, out io.Writer) (err error) {
	ctx, cancel := context.WithCancel(ctx)
	defer func() {
		if cancel(); s.ended != nil {
			<-s.ended
		}
		if s.sys != nil {
			err = errors.Join(err, s.sys.Close())
		}
	}()
	for requests := json.NewDecoder(in); requests.More(); {
		var r Request
		if err := requests.Decode(&r); err != nil {
			return fmt.Errorf("request: %w", err)
		}
		a, err := s.Do(ctx, &r)
		if err != nil {
			a.Error, a.Unsupported = err.Error(), errors.Is(err, load.ErrUnsupported)
		}
		if err := json.NewEncoder(out).Encode(&a); err != nil {
			return fmt.Errorf("answer: %w", err)
		}
	}
	return nil
}

// Do answers one request at a time. A load lasts no longer than the context.
func (s *Server) Do(ctx context.Context, r *Request) (a Answer, err error) {
	if s.sys == nil && r.Do != DoJoin {
		return a, errNotRunning
	}
	switch r.Do {
	case DoJoin:
		err = s.join(ctx, r)
		if p, ok := s.sys.(Protector); ok {
			a.Protected = p.Protected()
		}
	case DoStatus:
		a.Status = s.status()
	case DoHandOver:
		h, ok := s.sys.(Handover)
		if !ok {
			return a, load.ErrUnsupported
		}
		err = h.HandOver(ctx, r.Structure, r.To)
	case DoLoad:
		s.ended = make(chan struct{})
		if r.Leaders != nil {
			s.load.ShareOf(s.self, r.Leaders)
		}
		go s.run(ctx, r.Profile)
	case DoProgress:
		a.Progress, err = s.progress()
	case DoCPUTime:
		a.CPUTime = measure.Read().CPU()
	case DoCutShort:
		s.load.CutShort()
	case DoAwait:
		if s.ended == nil {
			return a, errNoLoad
		}
		<-s.ended
		for structure := range s.load.Plan().Structures {
			a.Lost += s.load.Lost(structure)
		}
		a.Sent, err = s.load.Sent(), s.failed
	case DoOpen:
		err = s.open(ctx)
	case DoOpenMaps:
		err = s.openMaps(ctx, r.Maps)
	case DoCall:
		a.Reply, err = s.call(ctx, &r.Call)
	case DoClock:
		a.Clock = s.clock()
	case DoSchedule:
		a.Replies, err = s.schedule(ctx, r.Schedule)
	case DoStop:
		a.Result, a.Part, err = s.stop(r.Lost)
	default:
		err = UnknownRequest(r.Do)
	}
	return a, err
}

// UnknownRequest is what a node of any version answers to a verb that it lacks.
func UnknownRequest(verb Verb) error { return fmt.Errorf("request %q is not known", verb) }

func (s *Server) join(ctx context.Context, r *Request) error {
	if r.Plan.Subscribers != 0 && !s.Subscribers {
		return fmt.Errorf("subscribers: %w: %s has one on each node", load.ErrUnsupported, s.System)
	}
	s.joined = time.Now()
	s.self, s.center, s.load = r.Place.Self, r.Place.LeaderCenter, load.New(r.Plan)
	s.load.Unwatched()
	s.load.ProposeAt(s.self)
	s.load.Restarted(s.self, r.Sent)
	sys, err := s.Join(ctx, r.Place, s.load)
	if err == nil {
		s.sys = sys
	}
	return err
}

func (s *Server) status() (st Status) {
	for structure := range s.load.Plan().Structures {
		if leader, err := s.sys.Leader(structure); err == nil && leader == s.self {
			st.Led = append(st.Led, structure)
		}
		st.Handed += s.handed(structure)
	}
	st.Leads = slices.Contains(st.Led, 0)
	if t, ok := s.sys.(Termed); ok {
		st.Term = t.Term(0)
	}
	if l, ok := s.sys.(Learner); ok {
		st.Learner = l.IsLearner(0)
	}
	return st
}

func (s *Server) progress() (Progress, error) {
	sys, ok := s.sys.(Snapshotter)
	if !ok {
		return Progress{}, fmt.Errorf("%w: the driver of %s does not report snapshots", load.ErrUnsupported, s.System)
	}
	snapshot, st := sys.NewestSnapshot(0), s.status()
	return Progress{Leads: st.Leads, Term: st.Term, Applied: st.Handed, Skipped: s.load.Consumer(s.self, 0).Skipped(), Snapshot: snapshot}, nil
}

// handed counts the changes that all subscribers of this node have.
func (s *Server) handed(structure int) uint64 {
	plan := s.load.Plan()
	least := s.load.Consumer(s.self, structure).Handed()
	for seat := s.self + plan.Nodes; seat < plan.Seats(); seat += plan.Nodes {
		least = min(least, s.load.Consumer(seat, structure).Handed())
	}
	return least
}

// run loads the structure from this node.
func (s *Server) run(ctx context.Context, profile string) {
	defer close(s.ended)
	stopProfile := func() error { return nil }
	err := s.load.Run(ctx, s.sys, load.Hooks{
		Start: func() {
			if profile != "" {
				stopProfile = s.Profile(profile)
			}
			s.before = measure.Read()
		},
		End: func() {
			s.after, s.peak = measure.Read(), measure.PeakMemory()
			s.failed = stopProfile()
		},
	})
	s.failed = errors.Join(err, s.failed)
}

// stop ends the node behind its load, and only then adds up: the consumers have no locks.
func (s *Server) stop(lostElsewhere uint64) (r report.Result, _ *report.Part, err error) {
	if s.ended != nil {
		<-s.ended
	}
	err, s.sys = errors.Join(s.failed, s.sys.Close()), nil
	s.load.LostElsewhere(lostElsewhere)
	if s.ended == nil || err != nil {
		return report.Result{Errors: report.ErrorsOf(s.load.Outcome())}, nil, err
	}
	r = report.Result{System: s.System, Settings: s.Settings, Plan: s.load.Plan()}
	used, took := s.after.Since(s.before), s.after.At.Sub(s.before.At)
	outcome := s.load.Outcome()
	r.Add(outcome, used, took, s.peak)
	// What was read of the machine has the other nodes in it, but for what its host has taken.
	r.CPU, r.CPUKernel, r.CoresOthers = r.CPUUser+r.CPUSystem, 0, used.StolenCores(took)
	return r, report.PartOf(outcome, used, took, s.peak), nil
}
