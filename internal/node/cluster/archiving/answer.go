package archiving

import (
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"time"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/majority"
	"github.com/copycat-replication/copycat/internal/node/rpc"
	"github.com/copycat-replication/copycat/internal/transport"
	"github.com/copycat-replication/copycat/raftgroup"
	"github.com/copycat-replication/copycat/wal"
)

// Progress is what an archiver tells the nodes in each poll.
type Progress struct {
	Lag     *time.Duration `json:",omitempty"` // nil: the archive has never held everything
	Failure string         `json:",omitempty"`
	Cause   Cause          `json:",omitempty"` // of the failure
	Clock   int64          `json:",omitzero"`  // the cluster's time, in Unix milliseconds
	Resume  Resume
}

// Resume passes to a successor what no round records yet: nothing has changed after the round with this hash
// until a time, in Unix milliseconds.
type Resume struct {
	Hash    uint64
	Through int64
}

// Report describes one replica.
type Report struct {
	Group   id.Group
	Applied uint64
	// Quorum is the size of a majority, if the replica is a voter whose log ends at Applied. Otherwise it is zero.
	Quorum              int    `json:",omitzero"`
	Leads, Led, Deleted bool   `json:",omitzero"` // Led: it knows a leader
	Bytes               int64  `json:",omitzero"`
	Pin                 uint64 `json:",omitzero"` // the first index that it keeps for this archive
}

type pin struct {
	Group id.Group
	From  uint64
}

type poll struct {
	Progress
	Archive   string
	Directory string `json:",omitempty"`
	From      standing
	Interval  time.Duration
	CanHurry  bool `json:",omitzero"` // always true: release 0.15 calls MethodArchiveHurry only then
	// Survey asks for the reports that have changed since the answer with Token.
	Survey bool
	Token  uint64
	Pins   []pin `json:",omitempty"`

	Notices   map[Cause]notice `json:",omitempty"`
	Ancestors []string         `json:",omitempty"`
}

type answer struct {
	Wall    int64    // Unix nanoseconds
	Rival   standing // the best other candidate for that archive on this node
	Token   uint64
	Full    bool       // the poll's token was unknown, so Reports has all replicas
	Reports []Report   `json:",omitempty"`
	Gone    []id.Group `json:",omitempty"`

	Keep      time.Duration `json:",omitzero"` // the longest that a candidate on this node wants
	Ancestors []string      `json:",omitempty"`
	// Promotion is the last one that the node has followed, or zero.
	Promotion *uint32 `json:",omitempty"`
	// Witness says that the node has heard from a working archiver since its own start.
	Witness bool `json:",omitzero"`
}

func (s *Service) answer(from id.Node, p poll) answer {
	promotion, _ := s.Peers.Timeline() // before the reports, because a node sets replicas aside before it follows
	s.mu.Lock()
	defer s.mu.Unlock()
	out := answer{Wall: s.Wall().UnixNano(), Promotion: &promotion}
	for c := range s.candidates {
		if rival := c.standingLocked(); c.archive == p.Archive && rival.Name != p.From.Name && rival.beats(out.Rival) {
			out.Rival = rival
		}
		if c.archive == p.Archive || c.archive == "" { // one that has not reached its store yet may be for this archive
			out.Keep = max(out.Keep, c.keep)
		}
	}
	s.learnNoticesLocked(p.Notices)
	s.noticeSplitLocked(from, p)
	s.learnAncestorsLocked(p.Ancestors)
	if len(s.ancestors) > len(p.Ancestors) {
		out.Ancestors = s.ancestors
	}
	if p.From.Rank == established && p.Clock != 0 {
		s.clock = heardClock{reading: time.UnixMilli(p.Clock), at: time.Now(), from: p.From.Name}
	}
	a := s.archives[p.Archive]
	if a == nil {
		a = &archive{covered: time.Now()}
		if last := s.lastPolledLocked(); last != nil {
			a.covered = last.covered
		}
		s.archives[p.Archive] = a
	}
	a.note(from, p)
	out.Witness = a.resume != Resume{}
	if p.Survey {
		s.surveyLocked(a, p, &out)
	}
	return out
}

func (a *archive) note(from id.Node, p poll) {
	a.polled, a.interval = time.Now(), p.Interval
	if p.Failure != "" {
		a.failure = fmt.Sprintf("the archiver on node %s: %s", from, p.Failure)
		a.cause = p.Cause
	}
	if p.From.Rank != established {
		if a.worker == p.From.Name {
			a.worker = ""
		}
		return
	}
	a.worked, a.worker, a.node, a.resume = a.polled, p.From.Name, from, p.Resume
	if p.Failure == "" {
		a.failure = ""
	}
	if p.Lag != nil {
		a.covered, a.complete = a.polled.Add(-*p.Lag), true
	}
}

// surveyLocked applies a poll's pins, and adds to the answer how the replicas differ from the previous one.
func (s *Service) surveyLocked(a *archive, p poll, out *answer) {
	s.serial++
	out.Token, out.Full = s.serial, a.token == 0 || p.Token != a.token
	a.token = out.Token
	if out.Full {
		a.sent = map[id.Group]Report{}
	}
	if a.pins == nil {
		a.pins = map[id.Group]uint64{}
	}
	for _, pin := range p.Pins {
		a.pins[pin.Group] = pin.From
	}
	here := make(map[id.Group]bool, len(a.sent))
	for g := range s.Host.Statuses() {
		last, err := s.pinLocked(g.Group)
		if err != nil || g.Failed || here[g.Group] {
			continue
		}
		r := Report{Group: g.Group, Applied: g.Applied, Leads: g.IsLeader, Led: g.Leader != 0, Deleted: g.Deleted, Bytes: g.Bytes, Pin: a.pins[g.Group]}
		if g.Voter && !g.Joint && last == g.Applied {
			r.Quorum = majority.Of(len(g.Voters))
		}
		here[g.Group] = true
		if a.sent[g.Group] != r {
			a.sent[g.Group], out.Reports = r, append(out.Reports, r)
		}
	}
	for g := range a.sent {
		if !here[g] {
			delete(a.sent, g)
			out.Gone = append(out.Gone, g)
		}
	}
	maps.DeleteFunc(a.pins, func(g id.Group, _ uint64) bool { return !here[g] })
}

// TailRequest has the arguments of raftgroup.Host.ReadLog.
type TailRequest struct {
	Group        id.Group
	After, Until uint64
	MaxBytes     int
}

// maxTailBytes bounds TailRequest.MaxBytes.
const maxTailBytes = 4 << 20

// tailAnswer travels as its length, itself in JSON, and the entries.
type tailAnswer struct {
	raftgroup.LogRun
	Compacted bool `json:",omitzero"`
}

func (s *Service) serveTail(ctx context.Context, request []byte) ([]byte, error) {
	var req TailRequest
	if err := json.Unmarshal(request, &req); err != nil {
		return nil, fmt.Errorf("%w: %w", transport.ErrMalformed, err)
	}
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	t, err := s.Tail(ctx, s.Peers.Self, req)
	if err != nil && !errors.Is(err, wal.ErrCompacted) {
		return nil, err
	}
	entries := t.Entries
	t.Entries = nil
	head, err := json.Marshal(tailAnswer{t, err != nil})
	out := binary.LittleEndian.AppendUint32(make([]byte, 0, 4+len(head)+len(entries)), uint32(len(head)))
	return append(append(out, head...), entries...), err
}

// Tail is raftgroup.Host.ReadLog on any node.
func (s *Service) Tail(ctx context.Context, node id.Node, req TailRequest) (raftgroup.LogRun, error) {
	if node == s.Peers.Self {
		return s.Host.ReadLog(ctx, req.Group, req.After, req.Until, min(max(req.MaxBytes, 0), maxTailBytes))
	}
	request, err := json.Marshal(req)
	if err != nil {
		return raftgroup.LogRun{}, err
	}
	data, err := s.Transport.Call(ctx, node, rpc.MethodArchiveTail, request)
	if err != nil {
		return raftgroup.LogRun{}, err
	}
	var a tailAnswer
	if len(data) < 4 || uint64(binary.LittleEndian.Uint32(data)) > uint64(len(data)-4) {
		return raftgroup.LogRun{}, fmt.Errorf("%w: the log from node %s is cut off", transport.ErrMalformed, node)
	}
	end := 4 + int(binary.LittleEndian.Uint32(data))
	if err := json.Unmarshal(data[4:end], &a); err != nil {
		return raftgroup.LogRun{}, fmt.Errorf("%w: %w", transport.ErrMalformed, err)
	}
	if a.Compacted {
		return raftgroup.LogRun{}, wal.ErrCompacted
	}
	a.Entries = data[end:]
	return a.LogRun, nil
}
