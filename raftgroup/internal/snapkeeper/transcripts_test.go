package snapkeeper

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/copycat-replication/copycat/internal/grouppb"
	"github.com/copycat-replication/copycat/raftgroup/internal/grouplog"
	"github.com/copycat-replication/copycat/raftgroup/internal/snapfiles"
	"github.com/copycat-replication/copycat/snapshot"
)

// transcript follows one keeper of a group whose voters 1 to 3 are in the sites a, b and c. Each test is a past regression.
type transcript struct {
	*node
	refusals *Refusals
}

func newTranscript(t *testing.T, replica int) transcript {
	t.Parallel()
	w := newWorld(t, nil, "abc")
	w.write()
	return transcript{w.nodes[replica-1], new(Refusals)}
}

func (s transcript) facts() Facts {
	f := s.node.facts()
	f.Refusals = *s.refusals
	return f
}

// expect compares the actions with their description, which leaves out pins, the status and the log.
func (s transcript) expect(actions []Action, want string) {
	s.t.Helper()
	signals := map[Signal]string{
		TrimLog: "trim", WatchSpace: "watch the disk", AskVotersToFetch: "ask the voters", WantSnapshot: "want another", RequestShared: "request a shared one",
	}
	var got []string
	for _, action := range actions {
		switch a := action.(type) {
		case Signal:
			got = append(got, signals[a])
		case Fetch:
			got = append(got, fmt.Sprint("fetch ", a.Ref.Index))
		case Search:
			got = append(got, "search")
		case Adopt:
			got = append(got, fmt.Sprint("adopt ", a.Ref.Index))
		case EnsureSpare:
			got = append(got, fmt.Sprint("ensure a spare from ", a.From))
		case Announce:
			got = append(got, fmt.Sprint("announce ", a.Record.Ref.Index))
		case Request:
			got = append(got, fmt.Sprint("ask session ", a.Record.Session))
		}
	}
	if text := strings.Join(slices.DeleteFunc(got, func(s string) bool { return s == "" }), ", "); text != want {
		s.t.Fatalf("the keeper does %q, want %q", text, want)
	}
}

// apply commits a record, which the keeper's replica then has applied.
func (s transcript) apply(kind grouplog.Kind, record grouplog.Record) *grouplog.Outcome {
	s.commit(grouplog.EncodeRecord(kind, record))
	s.applied = s.end().Index
	return &s.log[s.applied].outcome
}

// request returns the snapshot that a session makes for a new request.
func (s transcript) request(producer uint64, size int64) snapshot.Ref {
	o := s.apply(grouplog.KindSnapshotRequest, &grouppb.SnapshotRequest{Session: producer})
	s.refusals.Requested(s.end(), o, s.now)
	return snapshot.Ref{Index: o.Index, Term: 1, Commits: s.end().Commits, Maker: producer, Size: size}
}

// announceOptional has node 1 announce an optional snapshot, at index 5.
func (s transcript) announceOptional() (snapshot.Ref, []Action) {
	ref := s.request(1, stateSize)
	o := s.apply(grouplog.KindSnapshotAnnounce, &grouppb.SnapshotAnnounce{
		Ref: grouplog.EncodeRef(ref), Node: s.nodes[0].id[:], Optional: &grouppb.OptionalSnapshot{DataCenter: "a"},
	})
	return ref, s.keeper.Announced(s.facts(), o)
}

func (s transcript) succeed(ref snapshot.Ref) []Action {
	return s.keeper.Fetched(s.facts(), ref, s.log[ref.Index].state, nil)
}

func (s transcript) findNoHolder(ref snapshot.Ref) []Action {
	return s.keeper.Fetched(s.facts(), ref, nil, snapfiles.ErrNothingCame)
}

func (s transcript) after(d time.Duration) []Action {
	s.now = s.now.Add(d)
	return s.keeper.Tick(s.facts())
}

// The producer's machine is replaced, and its successor finds the file nowhere. It goes on from the log.
func TestReplacedHolder(t *testing.T) {
	s := newTranscript(t, 1)
	ref, actions := s.announceOptional()
	s.expect(actions, "fetch 5")
	s.expect(s.findNoHolder(ref), "")
	s.expect(s.after(fetchRetry), "watch the disk")
	if !s.keeper.IsIdle() || s.keeper.FetchError() != nil {
		t.Errorf("the keeper still wants the snapshot: %v", s.keeper.FetchError())
	}
}

// The only holder loses its file. It has kept the log, and looks for an older snapshot to fall back to.
func TestSoleHolderLosesItsFile(t *testing.T) {
	s := newTranscript(t, 1)
	ref, _ := s.announceOptional()
	s.expect(s.succeed(ref), "adopt 5")
	if index, _ := s.keeper.KeepLog(s.facts(), ref.Index); index != 0 {
		t.Fatalf("the log is compacted up to %d", index)
	}
	s.keeper.Adopted(ref)
	s.expect(s.keeper.Missing(s.facts(), ref), "fetch 5")
	s.expect(s.findNoHolder(ref), "want another")
	s.expect(s.after(fetchRetry), "fetch 5")
	s.expect(s.findNoHolder(ref), "request a shared one, want another, search")
}

// A new pod in another site replays the announcement. It must not fetch the snapshot across the WAN.
func TestNewPodSkipsWhatItsSiteHasSkipped(t *testing.T) {
	s := newTranscript(t, 2)
	_, actions := s.announceOptional()
	s.expect(actions, "watch the disk")
	s.expect(s.after(time.Hour), "")
}

// A site returns and catches up from an optional snapshot. It never had the log before, so another site needs a copy.
func TestReturningSiteEnsuresASpare(t *testing.T) {
	s := newTranscript(t, 2)
	ref := s.request(1, stateSize)
	s.expect(s.keeper.Offered(s.facts(), ref, s.nodes[0].id), "fetch 5")
	s.keeper.OfferFetched()
	s.keeper.Installing(ref)
	s.keeper.Installed(ref)
	o := s.apply(grouplog.KindSnapshotAnnounce, &grouppb.SnapshotAnnounce{
		Ref: grouplog.EncodeRef(ref), Node: s.nodes[0].id[:], Optional: &grouppb.OptionalSnapshot{DataCenter: "a"},
	})
	s.expect(s.keeper.Announced(s.facts(), o), "")
	s.expect(s.keeper.CheckSpare(s.facts(), ref.Index+1), "ensure a spare from 5")
	s.expect(s.keeper.CheckSpare(s.facts(), ref.Index+1), "")
	s.nodes[0].up = false
	s.expect(s.keeper.CheckSpare(s.facts(), ref.Index+1), "ensure a spare from 5")
}

// A backup in another site takes the skipped snapshot instead of the long log. Without a holder, the replica skips it again.
func TestBackupElsewhereTriesTheSkippedSnapshot(t *testing.T) {
	s := newTranscript(t, 2)
	ref, _ := s.announceOptional()
	s.expect(s.keeper.TryNewest(s.facts()), "fetch 5")
	s.expect(s.findNoHolder(ref), "")
	s.expect(s.after(fetchRetry), "watch the disk")
	s.expect(s.keeper.TryNewest(s.facts()), "fetch 5")
}
