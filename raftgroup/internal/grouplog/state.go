package grouplog

import (
	"fmt"
	"slices"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/grouppb"
	"github.com/copycat-replication/copycat/raftgroup/internal/divergence"
)

// State is what the log says, as of one index: the applied state of a group.
// It is a pure function of the log, the same on every replica, and never
// looks into a payload. The apply cursor owns one, each delivery cursor owns
// another that runs behind; a snapshot holds the one of its maker's cursor, so
// that membership and sessions in it are those of its own index and not of a
// later one.
type State struct {
	Group   id.Group
	Index   uint64 // raft index of the last entry applied
	Term    uint64
	Commits uint64 // N: proposals that counted so far
	bytes   uint64 // their payload bytes
	Clock   int64  // leader's clock, never decreasing

	Sessions   SessionTable
	BaseSet    bool
	Conf       *raftpb.ConfState
	Members    map[id.Replica]id.Node // shared: a change makes another one
	next       id.Replica             // next ReplicaID to give out
	Intents    []Intent               // oldest first
	newMembers []newMember            // oldest first

	Announced  Announcement
	Request    *SnapshotRequest // the snapshot that is due and not yet announced
	Options    Options
	Deleted    bool
	Level      Level
	Digests    *divergence.Tally // nil until a copy has voted
	Epoch      *Epoch            // nil until one has begun
	ReadDelay  *ReadDelay        // nil until an entry has set one
	Encryption *Encryption       // nil unless the structure is encrypted
}

// Announcement is the newest snapshot that the log knows.
type Announcement struct {
	Ref   SnapshotRef
	Node  id.Node // its first holder
	bytes uint64  // State.bytes as of the snapshot
}

// SnapshotRequest is a snapshot that the leader asked a maker for.
type SnapshotRequest struct {
	Index   uint64 // of the entry that asked: the snapshot's place in the log
	commits uint64
	bytes   uint64
	Session uint64
	Attempt uint32
	clock   int64
}

// Outcome is what applying one entry meant. Only the fields of its kind are set.
type Outcome struct {
	Kind  Kind
	Index uint64

	Batch   Batch
	Verdict Verdict
	From    uint64 // first number of the batch that counts
	FirstN  uint64 // N of the first commit that this entry delivers

	Session  uint64 // opened, closed or expired session; session of a base; maker of a request
	Nonce    [16]byte
	Node     id.Node
	OK       bool // the record took effect
	Repeated bool // the session that it opens lives already
	Ended    []uint64
	EndedTTL time.Duration // the longest of the sessions that a recovery has ended

	Base     []byte
	Intent   id.Replica
	Conf     *raftpb.ConfChangeV2 // to be handed to raft; nil if refused
	Removed  []MemberAt           // by it, in order
	Announce SnapshotRef
	Optional *grouppb.OptionalSnapshot // nil unless other data centers may skip the announced snapshot
	Required bool                      // the requested snapshot must not be optional
	Rebuilt  []*raftpb.ConfChangeV2    // how raft gets to the membership of a rebuilt group

	Refusal *grouppb.SnapshotRefusal // the refusal that a request carries, or nil
	Invited uint64                   // the live session that may produce a snapshot here, although none is requested

	OnlyDigests bool             // that invitation only announces a round of digests
	Vote        *divergence.Vote // nil unless the entry has one
}

// NewState is the state before the first entry. It shares members, which nobody
// changes from then on.
func NewState(group id.Group, members map[id.Replica]id.Node, opt Options) *State {
	s := &State{Group: group, Members: members, next: 1, Options: opt.WithDefaults(), Conf: &raftpb.ConfState{AutoLeave: new(bool)}}
	for r := range members {
		s.Conf.Voters = append(s.Conf.Voters, uint64(r))
		s.next = max(s.next, r+1)
	}
	slices.Sort(s.Conf.Voters)
	return s
}

// Apply moves the state over one committed entry, in log order without holes.
// An error means that this binary cannot read the entry: the replica must stop
// here, since whatever comes after would be decided wrongly.
func (s *State) Apply(e *raftpb.Entry) (Outcome, error) {
	if e.GetIndex() != s.Index+1 {
		return Outcome{}, fmt.Errorf("group %s: apply of entry %d after %d", s.Group, e.GetIndex(), s.Index)
	}
	o := Outcome{Index: e.GetIndex()}
	var err error
	if e.GetType() == raftpb.EntryNormal {
		err = s.applyNormal(e.GetData(), &o)
	} else {
		err = s.applyConf(e, &o)
	}
	if err != nil {
		return Outcome{}, fmt.Errorf("group %s: entry %d: %w", s.Group, e.GetIndex(), err)
	}
	s.Index, s.Term = e.GetIndex(), e.GetTerm()
	s.forgetOldKeys()
	return o, nil
}

// applyNormal applies an entry of any kind but a membership change.
func (s *State) applyNormal(data []byte, o *Outcome) error {
	kind, clock, err := EntryKind(data)
	if err != nil {
		return err
	}
	if s.trustsStamp(data) {
		s.Clock = max(s.Clock, clock)
	}
	o.Kind = kind
	if kind == KindBatch {
		return s.applyBatch(data, o)
	}
	if records[kind] == nil {
		return nil
	}
	record := records[kind]()
	if err := DecodeRecord(data, record); err != nil {
		return err
	}
	switch m := record.(type) {
	case *grouppb.SessionOpen:
		return s.applyOpen(m, o)
	case *grouppb.SessionClose:
		o.Session = m.Session
		o.OK = s.Sessions.end(m.Session)
	case *grouppb.SessionExpire:
		o.Session = m.Session
		o.OK = s.Sessions.expire(m.Session, m.Last)
	case *grouppb.Base:
		s.applyBase(m, o)
	case *grouppb.SnapshotRequest:
		s.applyRequest(m, o)
	case *grouppb.SnapshotAnnounce:
		return s.applyAnnounce(m, o)
	case *grouppb.ReplicaIntent:
		return s.applyIntent(m, o)
	case *grouppb.IntentAbandon:
		s.abandonIntent(m, o)
	case *grouppb.Deleted:
		s.applyDeleted(m, o)
	case *grouppb.OptionsChange:
		return s.applyOptions(m, o)
	case *grouppb.FeatureLevel:
		return s.applyLevel(m, clock, o)
	case *grouppb.DigestVote:
		return s.applyDigest(m, o)
	case *grouppb.BeginEpoch:
		s.applyEpoch(m, s.trustsStamp(data), o)
	case *grouppb.UseKey:
		return s.applyKey(m, o)
	case *grouppb.ReleaseKeys:
		s.applyRelease(m, o)
	case *grouppb.Rebuilt:
		return s.applyRebuilt(m, o)
	}
	return nil
}

// records makes the message that follows the header of each kind. The state reads none of the other kinds.
var records = [lastKind + 1]func() Record{
	KindSessionOpen:      func() Record { return new(grouppb.SessionOpen) },
	KindSessionClose:     func() Record { return new(grouppb.SessionClose) },
	KindSessionExpire:    func() Record { return new(grouppb.SessionExpire) },
	KindBase:             func() Record { return new(grouppb.Base) },
	KindSnapshotRequest:  func() Record { return new(grouppb.SnapshotRequest) },
	KindSnapshotAnnounce: func() Record { return new(grouppb.SnapshotAnnounce) },
	KindReplicaIntent:    func() Record { return new(grouppb.ReplicaIntent) },
	KindIntentAbandon:    func() Record { return new(grouppb.IntentAbandon) },
	KindDeleted:          func() Record { return new(grouppb.Deleted) },
	KindOptions:          func() Record { return new(grouppb.OptionsChange) },
	KindRebuilt:          func() Record { return new(grouppb.Rebuilt) },
	KindFeatureLevel:     func() Record { return new(grouppb.FeatureLevel) },
	KindDigest:           func() Record { return new(grouppb.DigestVote) },
	KindEpoch:            func() Record { return new(grouppb.BeginEpoch) },
	KindKey:              func() Record { return new(grouppb.UseKey) },
	KindKeyRelease:       func() Record { return new(grouppb.ReleaseKeys) },
}

// applyBatch counts the changes of a batch that its session has not had yet.
func (s *State) applyBatch(data []byte, o *Outcome) error {
	b, err := DecodeBatch(data)
	if err != nil {
		return err
	}
	o.Batch, o.Session = b, b.Session
	if s.Deleted {
		o.Verdict = VerdictUnknown
		return nil
	}
	if !s.trustsStamp(data) || !s.fitsKey(&b) {
		o.Verdict = VerdictGap // its time or its key is stale, so the proposer sends it again
		return nil
	}
	o.From, o.Verdict = s.Sessions.count(b.Session, b.First, b.Count)
	if o.Verdict != VerdictCounts {
		return nil
	}
	s.BaseSet = true // proposers wait for the base; whoever does not finds it empty
	o.FirstN = s.Commits + 1
	n, bytes := b.payloadsFrom(uint32(o.From - b.First))
	s.Commits, s.bytes = s.Commits+n, s.bytes+bytes
	return nil
}

// applyOpen opens a session.
func (s *State) applyOpen(m *grouppb.SessionOpen, o *Outcome) error {
	node, err := id.NodeFromBytes(m.Node)
	if err != nil {
		return fmt.Errorf("%w: %w", ErrMalformedEntry, err)
	}
	copy(o.Nonce[:], m.Nonce)
	o.Node, o.Session = node, o.Index
	if s.Deleted || m.Keyed != (s.Encryption != nil) {
		return nil
	}
	// A node that lags asks again and again before it sees its first copy.
	// While that one lives, another copy opens nothing; after its end it
	// opens a session that nobody knows, and never revives the old one.
	if s.Sessions.Opened(node, o.Nonce) != nil {
		o.Repeated = true
		return nil
	}
	o.Ended, o.OK = s.Sessions.open(o.Index, node, m.Incarnation, o.Nonce, int(s.Options.MaxSessions))
	if o.OK && s.Level >= LevelExtended {
		s.Sessions.Live[o.Index].TTL = time.Duration(max(m.Ttl, 0))
	}
	return nil
}

// applyBase takes the first base; others come too late.
func (s *State) applyBase(m *grouppb.Base, o *Outcome) {
	if o.Session = m.Session; !s.BaseSet && !s.Deleted {
		s.BaseSet, o.OK, o.Base = true, true, m.Data
		s.bytes += uint64(len(m.Data))
	}
}

// applyRequest notes that a snapshot is due here.
func (s *State) applyRequest(m *grouppb.SnapshotRequest, o *Outcome) {
	o.Session, o.Required, o.Refusal = m.Session, m.Required, m.Refusal
	if s.IsLive(m.Invited) && !s.Deleted {
		o.Invited, o.OnlyDigests = m.Invited, m.OnlyDigests
	}
	if o.OK = s.IsLive(m.Session) && !s.Deleted; o.OK {
		s.Request = &SnapshotRequest{Index: o.Index, commits: s.Commits, bytes: s.bytes, Session: m.Session, Attempt: m.Attempt, clock: s.Clock}
	}
}

// applyAnnounce notes that a snapshot was made.
func (s *State) applyAnnounce(m *grouppb.SnapshotAnnounce, o *Outcome) error {
	ref, err := DecodeRef(m.Ref)
	if err != nil {
		return err
	}
	node, err := id.NodeFromBytes(m.Node)
	if err != nil {
		return fmt.Errorf("%w: %w", ErrMalformedEntry, err)
	}
	// The first announcement of an index wins, so that a snapshot of one index
	// has one identity; one from the future of this log is a lie.
	if ref.Index <= s.Announced.Ref.Index || ref.Index >= o.Index || ref.Commits > s.Commits {
		return nil
	}
	if s.Digests.Rejects(ref.Maker, ref.Index) {
		return nil
	}
	o.OK, o.Announce, o.Node, o.Optional = true, ref, node, m.Optional
	s.Announced = Announcement{Ref: ref, Node: node, bytes: s.bytes}
	if s.Request != nil && s.Request.Index == ref.Index {
		s.Announced.bytes = s.Request.bytes
	}
	if s.Request != nil && s.Request.Index <= ref.Index {
		s.Request = nil
	}
	return nil
}

// minLogDue keeps what the log says of itself (sessions, requests, membership)
// from calling for snapshots that change nothing.
const minLogDue = 4096

// maxLogBehind bounds what has to be read and applied after a restart.
const maxLogBehind = 1 << 30

// SnapshotDue reports whether enough has happened since the last snapshot.
// What is not a commit fills the log too: subscriptions that come and go
// without proposing anything would otherwise have it grow for good.
//
// SnapshotBytes waits until the log has half of the last snapshot's size, or maxLogBehind: the next
// one writes and sends all of the state again, and may hold up its maker for that long. Any count
// of commits or entries waits likewise for a snapshot above SnapshotBytes or its default. The default
// count also waits for a log of twice the snapshot's size, up to the default SnapshotBytes.
// The counts ignore a SnapshotBytes above the default, or raising it would bring snapshots sooner.
func (s *State) SnapshotDue() bool {
	return s.IsSnapshotDisputed() || s.IsRotationPending() || s.isLogLong(1)
}

// overdueFactor times the log that makes a snapshot due is worth a warning.
const overdueFactor = 4

// IsSnapshotOverdue reports whether the log has grown far past the point at which a snapshot was due.
func (s *State) IsSnapshotOverdue() bool { return s.isLogLong(overdueFactor) }

// isLogLong reports whether the log after the last snapshot is factor times as long as makes a snapshot due.
func (s *State) isLogLong(factor uint64) bool {
	entries, bytes := (s.Index-s.Announced.Ref.Index)/factor, (s.bytes-s.Announced.bytes)/factor
	commits, logged := (s.Commits-s.Announced.Ref.Commits)/factor, s.logged()/factor
	size := uint64(s.Announced.Ref.Size)
	isShortForSize := logged < min(size/2, maxLogBehind)
	if size > min(s.Options.SnapshotBytes, defaults.SnapshotBytes) && isShortForSize {
		return false
	}
	manyBytes := bytes >= s.Options.SnapshotBytes && !isShortForSize
	if s.Options.SnapshotEntries == defaults.SnapshotEntries && logged < min(2*size, defaults.SnapshotBytes) {
		return manyBytes
	}
	manyEntries := commits >= s.Options.SnapshotEntries || entries >= max(2*min(s.Options.SnapshotEntries, 1<<62), minLogDue)
	return manyBytes || manyEntries || logged-bytes >= max(s.Options.SnapshotBytes, maxLogBehind)
}

// SmallState is the size up to which the defaults suit a state, and no limit grows with it.
const SmallState = 32 << 20

// maxPostponedLog bounds the log for which a busy group postpones a snapshot.
const maxPostponedLog = maxLogBehind / 2

// MayPostponeSnapshot reports whether a busy group should go on without a snapshot of a large state, of size bytes,
// because that would free less than twice what it writes, or less than SnapshotBytes before one is due.
// Options below the defaults rule that out, and so does a snapshot that is due for another reason than the log's length.
func (s *State) MayPostponeSnapshot(size int64) bool {
	urgent := s.IsSnapshotDisputed() || s.IsRotationPending()
	if s.wantsShortLog() || urgent || size < SmallState {
		return false
	}
	freed := s.StoredBytes() - size
	return freed < min(2*size, maxPostponedLog) || uint64(freed) < s.Options.SnapshotBytes && !s.SnapshotDue()
}

// wantsShortLog reports whether the options ask for snapshots sooner than the defaults do.
func (s *State) wantsShortLog() bool {
	return s.Options.SnapshotEntries < defaults.SnapshotEntries || s.Options.SnapshotBytes < defaults.SnapshotBytes
}

// defaults tells which options the user has left alone: stored options do not say so.
var defaults = Options{}.WithDefaults()

// Replaying this many entries, or commits, costs a few times as much as opening a subscription.
const replayEntries, replayCommits = 1024, 4096

// IsReplayCostly reports whether a state of a size should have a snapshot before one is due, because new
// subscribers would replay a log that is long, and larger than the state. An explicit count, or SnapshotBytes above
// the default, rules that out.
func (s *State) IsReplayCostly(size int64) bool {
	last := s.Announced.Ref
	adapts := s.Options.SnapshotEntries == defaults.SnapshotEntries && s.Options.SnapshotBytes <= defaults.SnapshotBytes
	isLong := s.Index-last.Index >= replayEntries || s.Commits-last.Commits >= replayCommits
	return adapts && isLong && int64(s.logged()) >= size
}

// logged estimates the log after the last snapshot, with the length of each change: they may be empty.
func (s *State) logged() uint64 {
	last := &s.Announced
	return s.bytes - last.bytes + 4*(s.Commits-last.Ref.Commits) + (s.Index-last.Ref.Index)*batchHeaderSize
}

// LogSinceSnapshot estimates the log after the last snapshot.
func (s *State) LogSinceSnapshot() int64 { return int64(s.logged()) }

// BytesSinceRequest returns the size of the changes after the pending snapshot request, or 0 without one.
func (s *State) BytesSinceRequest() int64 {
	if s.Request == nil {
		return 0
	}
	return int64(s.bytes - s.Request.bytes)
}

// StoredBytes estimates the last snapshot and the log after it.
func (s *State) StoredBytes() int64 { return s.Announced.Ref.Size + int64(s.logged()) }

// ChangedSinceRequest reports whether a change was committed after the pending snapshot request.
func (s *State) ChangedSinceRequest() bool { return s.Request != nil && s.Commits > s.Request.commits }

// HasOutgrownRequest reports whether the changes after the pending snapshot request would make a snapshot due by
// themselves, and are at least a quarter of those between the last snapshot and the request.
func (s *State) HasOutgrownRequest() bool {
	r := s.Request
	manyCommits := s.Commits-r.commits >= max(s.Options.SnapshotEntries, (r.commits-s.Announced.Ref.Commits)/4)
	manyBytes := s.bytes-r.bytes >= max(s.Options.SnapshotBytes, (r.bytes-s.Announced.bytes)/4)
	return manyCommits || manyBytes
}

// applyDeleted ends the structure: nothing after it counts.
func (s *State) applyDeleted(m *grouppb.Deleted, o *Outcome) {
	copy(o.Nonce[:], m.Nonce)
	if s.ReadDelay != nil && !m.AfterDelay {
		if !s.ReadDelay.Deleting {
			s.ReadDelay = &ReadDelay{Deleting: true}
		}
		return
	}
	o.OK, s.Deleted = !s.Deleted, true
}
