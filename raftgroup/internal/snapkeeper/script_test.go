package snapkeeper

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/grouppb"
	"github.com/copycat-replication/copycat/raftgroup/internal/divergence"
	"github.com/copycat-replication/copycat/raftgroup/internal/fixture"
	"github.com/copycat-replication/copycat/raftgroup/internal/grouplog"
	"github.com/copycat-replication/copycat/snapshot"
)

// script plays single events to one replica of a world, to test one rule. Node n has replica n and session n.
// Snapshots are called A, B and so on, in the order of their requests.
type script struct {
	*node
	refusals  Refusals
	reclaimer Reclaimer
	snapshots []uint64 // their indexes

	disk         disk
	walHeadroom  int64
	isDiskFull   bool
	isLeaderless bool
	isRotating   bool
	digests      *divergence.Tally
	unwell       id.Node
}

// disk has so many free bytes, and no reserve.
type disk int64

func (d disk) HasRoom(bytes uint64) bool     { return d.Fits(int64(bytes)) }
func (d disk) Fits(bytes int64) bool         { return bytes <= int64(d) }
func (d disk) SpaceForLog(size int64) uint64 { return 3 * uint64(size) }
func (d disk) MayKeepLog(uint64) bool        { return d > 0 }

// diskWithWAL adds the bytes by which the WAL may grow.
type diskWithWAL struct {
	disk
	headroom int64
}

func (d diskWithWAL) FitsWAL(bytes int64) bool { return bytes <= d.headroom }

const largeDisk disk = 1 << 40

var patience = Patience{Timeout: 30 * time.Second, Retry: 2 * time.Second}

func newScript(t *testing.T, sites string, replica int) *script {
	t.Parallel()
	return &script{node: newWorld(t, nil, sites).nodes[replica-1], disk: largeDisk, walHeadroom: int64(largeDisk)}
}

func (s *script) state() *grouplog.State {
	st := *s.end()
	st.Digests = s.digests
	if s.isRotating {
		st.Encryption = &grouplog.Encryption{Keys: []grouplog.KeyUse{{}, {Since: st.Index}}}
	}
	return &st
}

func (s *script) facts() Facts {
	f := s.node.facts()
	f.State, f.Refusals, f.HasLeader = s.state(), s.refusals, !s.isLeaderless
	f.Disk, f.DiskFull = diskWithWAL{s.disk, s.walHeadroom}, s.isDiskFull
	return f
}

func (s *script) candidates() Candidates {
	c := Candidates{
		Lag:      func(uint64) (uint64, bool) { return 0, true },
		IsUnwell: func(n id.Node) bool { return n == s.unwell },
	}
	for _, n := range s.nodes {
		if live, up := s.LiveNode(n.id); up {
			c.Nodes = append(c.Nodes, live)
		}
	}
	return c
}

func (s *script) wait(d time.Duration) { s.now = s.now.Add(d) }

func (s *script) tickAfter(d time.Duration) []Action {
	s.wait(d)
	return s.keeper.Tick(s.facts())
}

func (s *script) writeLog(bytes int) {
	for range bytes / entrySize {
		s.write()
	}
}

func (s *script) writeEmptyChanges(n int) {
	s.commit(grouplog.EncodeBatch(nil, 1, s.end().Commits+1, 0, make([]grouplog.Item, n)))
}

func (s *script) apply(kind grouplog.Kind, record grouplog.Record) *grouplog.Outcome {
	s.commit(grouplog.EncodeRecord(kind, record))
	return &s.log[s.end().Index].outcome
}

func (s *script) open(node int, nonce [16]byte) uint64 {
	nonce[15] = byte(s.end().Index)
	on := fixture.NodeN(node)
	return s.apply(grouplog.KindSessionOpen, &grouppb.SessionOpen{Nonce: nonce[:], Node: on[:]}).Session
}

func (s *script) subscribe(node int) uint64 { return s.open(node, [16]byte{}) }

func (s *script) openProxy(node int) uint64 {
	var nonce [16]byte
	grouplog.MarkProxy(&nonce)
	return s.open(node, nonce)
}

func (s *script) unsubscribe(session uint64) *grouplog.Outcome {
	return s.apply(grouplog.KindSessionClose, &grouppb.SessionClose{Session: session})
}

// vote gives the sessions, from 1 on, the digests that the letters name. They are for the last entry, which must follow their opening.
func (s *script) vote(digests string) {
	s.digests = new(divergence.Tally)
	for i := range digests {
		s.digests.Add(divergence.Vote{Session: uint64(i + 1), Index: s.end().Index, Sum: divergence.Sum{digests[i]}}, s.end().IsLive)
	}
}

func (s *script) propose(request *grouppb.SnapshotRequest) *grouplog.Outcome {
	o := s.apply(grouplog.KindSnapshotRequest, request)
	s.refusals.Requested(s.state(), o, s.now)
	return o
}

// request returns the snapshot that a session would produce for a new request.
func (s *script) request(producer uint64) snapshot.Ref {
	index := s.propose(&grouppb.SnapshotRequest{Session: producer}).Index
	s.snapshots = append(s.snapshots, index)
	return snapshot.Ref{Index: index, Term: 1, Commits: s.end().Commits, Maker: producer, Size: stateSize}
}

func (s *script) announce(ref snapshot.Ref) []Action { return s.announceWith(ref, nil) }

// announceAfter announces an optional snapshot, which follows a shared one.
func (s *script) announceAfter(shared, ref snapshot.Ref) []Action {
	return s.announceWith(ref, &grouppb.OptionalSnapshot{DataCenter: s.nodes[ref.Maker-1].site, SharedIndex: shared.Index, SharedSize: shared.Size})
}

func (s *script) announceWith(ref snapshot.Ref, mark *grouppb.OptionalSnapshot) []Action {
	o := s.apply(grouplog.KindSnapshotAnnounce, &grouppb.SnapshotAnnounce{Ref: grouplog.EncodeRef(ref), Node: s.nodes[ref.Maker-1].id[:], Optional: mark})
	s.refusals.Announced()
	return s.keeper.Announced(s.facts(), o)
}

func (s *script) endFetch(ref snapshot.Ref, err error) []Action {
	return s.keeper.Fetched(s.facts(), ref, s.log[ref.Index].state, err)
}

// take completes the fetch of a snapshot, and its frame.
func (s *script) take(ref snapshot.Ref) {
	s.t.Helper()
	s.expect(s.endFetch(ref, nil), "adopt "+s.name(ref.Index))
	s.keeper.Adopted(ref)
}

// holdShared has the replica take a new shared snapshot.
func (s *script) holdShared() snapshot.Ref {
	s.t.Helper()
	ref := s.request(1)
	s.announce(ref)
	s.take(ref)
	return ref
}

func (s *script) name(index uint64) string {
	return string(rune('A' + slices.Index(s.snapshots, index)))
}

// check fails unless a claim holds.
func (s *script) check(holds bool, claim string) {
	s.t.Helper()
	if !holds {
		s.t.Fatal("not true: " + claim)
	}
}

// expect compares the actions with their description, which leaves out pins, the status and the log.
func (s *script) expect(actions []Action, want string) {
	s.t.Helper()
	var got []string
	for _, action := range actions {
		if text := s.describe(action); text != "" {
			got = append(got, text)
		}
	}
	if text := strings.Join(got, ", "); text != want {
		s.t.Fatalf("the replica does %q, want %q", text, want)
	}
}

func (s *script) describe(action Action) string {
	switch a := action.(type) {
	case Signal:
		return map[Signal]string{
			FreeSpace: "free space", TrimLog: "trim", WatchSpace: "watch the disk", WatchWAL: "watch the WAL", AskVotersToFetch: "ask the voters",
			WantSnapshot: "want another", RequestShared: "request a shared one",
		}[a]
	case Fetch:
		return "fetch " + s.name(a.Ref.Index)
	case Search:
		return "search"
	case Adopt:
		return "adopt " + s.name(a.Ref.Index)
	case EnsureSpare:
		text := "ensure a spare on"
		for _, n := range a.Nodes {
			text += fmt.Sprint(" ", uint64(s.world.node(n).replica))
		}
		return text
	case Announce:
		r := a.Record
		return "announce " + s.name(r.Ref.Index) + textIf(r.Optional != nil, " as optional")
	case Request:
		r := a.Record
		return fmt.Sprint("ask ", r.Session) + textIf(r.Required, " (required)")
	}
	return ""
}

func textIf(condition bool, text string) string {
	if condition {
		return text
	}
	return ""
}
