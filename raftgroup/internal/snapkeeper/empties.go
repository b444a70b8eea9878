package snapkeeper

import (
	"errors"
	"time"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/raftgroup/internal/emptypoll"
	"github.com/copycat-replication/copycat/raftgroup/internal/grouplog"
)

// heldBackWarning is the log, as waitedLog counts it, from which an empty snapshot that is held back is reported. That is
// half of its budget. The log of a large state would be overdue only after the wait has ended.
const heldBackWarning = 256 << 20

var (
	errNoProducer = errors.New("the log has grown far past its snapshot threshold, because no subscriber with a copy runs")
	errHeldBack   = errors.New("the log has grown far past its snapshot threshold, because an empty snapshot is held back for a subscriber that may have the state")
)

// Empties follows the log for the rules of package emptypoll. Unlike a Keeper, it must outlast a quiesced period.
// The zero value has seen nothing.
type Empties struct {
	tally *emptypoll.Tally // nil until a subscriber's snapshot was empty, or a session has ended
}

func (es *Empties) tallied() *emptypoll.Tally {
	if es.tally == nil {
		es.tally = new(emptypoll.Tally)
	}
	return es.tally
}

// SessionEnded follows an applied entry that closes or expires a session.
func (es *Empties) SessionEnded(o *grouplog.Outcome, now time.Time) {
	if o.OK && !o.Proxy {
		es.tallied().OnExit(o.Session, o.Index, o.Kind == grouplog.KindSessionExpire, now)
	}
}

// Requested follows an applied request for a snapshot, which may carry an "empty" answer.
func (es *Empties) Requested(st *grouplog.State, o *grouplog.Outcome, now time.Time) {
	if o.Empty == nil {
		return
	}
	t := es.tallied()
	if o.Empty.Index > st.Announced.Ref.Index {
		t.OnHeld(st.Announced.Ref.Index, now)
	}
	if o.OK {
		t.Prune(st.IsLive)
		if o.Poll {
			t.OnPoll(o.Index, now)
		} else {
			t.OnPass()
		}
	}
	if s := st.Sessions.Live[o.Empty.Session]; s != nil {
		t.OnAnswer(s.ID, s.Node, o.Empty.Index)
	}
}

// Announced follows an applied announcement, on a replica that holds the snapshot at an index. It returns the nodes
// whose subscribers have returned nothing although this snapshot's producer has state.
func (es *Empties) Announced(o *grouplog.Outcome, held uint64) []id.Node {
	if es.tally == nil && !o.Stateless {
		return nil
	}
	return es.tallied().OnSnapshot(o.Announce.Maker, o.Announce.Index, held, o.Stateless)
}

// Answered returns the index of a session's last answer, and that of the last poll that has asked it.
func (es *Empties) Answered(session uint64) (answer, poll uint64) { return es.tally.Answered(session) }

// WhyUncompacted returns api.GroupStatus.Uncompacted.
func (es *Empties) WhyUncompacted(st *grouplog.State, rs Refusals) error {
	isOverdue := st.IsSnapshotOverdue()
	switch {
	case isOverdue && !st.Sessions.HasProducer():
		return errNoProducer
	case !isOverdue && rs.search.waitedLog(st) < heldBackWarning:
	case es.tally.HasHeld(st.Announced.Ref.Index):
		return errHeldBack
	}
	return nil
}
