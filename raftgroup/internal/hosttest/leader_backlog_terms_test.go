package hosttest_test

import (
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/testing/rig"
	"github.com/copycat-replication/copycat/raftgroup"
	"github.com/copycat-replication/copycat/raftgroup/api"
	"github.com/copycat-replication/copycat/raftgroup/internal/raftcodec"
	"github.com/copycat-replication/copycat/wal"
)

// TestDeposedLeaderDropsItsBacklog: the answer that makes room for what waits tells of a later term. Sent in that
// term, the old entries would replace those which the follower has acknowledged to the new leader.
func TestDeposedLeaderDropsItsBacklog(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		l := newCongestedLeader(t)
		l.net.setFull(false)
		l.hear(l.others[0], &raftpb.Message{Type: raftpb.MsgAppResp.Enum(), Term: new(l.before.Term + 1)})
		for _, m := range l.net.appends() {
			if m.GetTerm() > l.before.Term {
				t.Errorf("the leader of term %d has sent an append in term %d", l.before.Term, m.GetTerm())
			}
		}
		l.awaitAll()
	})
}

// TestBacklogWaitsForTheDisk: a replica is elected again while its disk still holds entries that a leader in
// between has replaced. A follower that got those would apply them in place of the right ones.
func TestBacklogWaitsForTheDisk(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		l := newCongestedLeader(t)
		term, committed := l.before.Term, l.before.Applied
		l.log.hold(func(wal.Update) bool { return true })
		l.hear(l.others[0], &raftpb.Message{
			Type: raftpb.MsgApp.Enum(), Term: new(term + 1), Index: new(committed), LogTerm: new(term),
			Entries: []*raftpb.Entry{{Term: new(term + 1), Index: new(committed + 1)}},
		})
		l.hear(l.others[0], &raftpb.Message{Type: raftpb.MsgTimeoutNow.Enum(), Term: new(term + 1)})
		time.Sleep(50 * time.Millisecond) // for the votes, if it asks for them
		l.net.setFull(false)
		time.Sleep(300 * time.Millisecond) // ticks look for room
		l.log.release()
		time.Sleep(300 * time.Millisecond) // it is elected, and sends what waits
		if st := l.node.Host.Groups()[0]; !st.IsLeader || st.Term != term+2 {
			t.Fatalf("it is a %s in term %d", st.Role, st.Term)
		}
		for _, m := range l.net.appends() {
			for _, e := range m.GetEntries() {
				if e.GetIndex() > committed && e.GetTerm() == term {
					t.Fatalf("entry %d of term %d was replaced, and is sent in term %d", e.GetIndex(), term, m.GetTerm())
				}
			}
		}
		l.awaitAll()
	})
}

// TestBacklogOfALeaderWhoseDiskHangs: what waits has not come there. The followers get it all the same.
func TestBacklogOfALeaderWhoseDiskHangs(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		l := newCongestedLeader(t)
		l.log.hold(func(wal.Update) bool { return true })
		defer l.log.release()
		follower := l.journals[1]
		follower.propose("late", 1)
		time.Sleep(50 * time.Millisecond) // the leader has it, and finds the queues full
		l.net.setFull(false)
		l.Wait(5*time.Second, "the change", func() bool { return follower.count() == congestedChanges+1 })
	})
}

// congestedLeader has written changes for which the queues to its followers have no room.
type congestedLeader struct {
	*rig.Cluster
	node     *rig.Node
	others   []*rig.Node
	before   api.GroupStatus // of the leader, before those changes
	net      *fullNet
	log      *faultyLog
	journals []*journal // the leader's is the first
}

const congestedChanges = 3

func newCongestedLeader(t *testing.T) *congestedLeader {
	t.Helper()
	l := &congestedLeader{Cluster: rig.New(t, 3, 1)}
	nets, logs := make(map[id.Node]*fullNet), make(map[id.Node]*faultyLog)
	l.Tune = func(cfg *raftgroup.Config) {
		nets[cfg.Node], logs[cfg.Node] = &fullNet{Network: cfg.Network}, &faultyLog{Log: cfg.Log.(*wal.Log)}
		cfg.Network, cfg.Log = nets[cfg.Node], logs[cfg.Node]
	}
	s := l.Born(rig.Structure(7), 3, api.Options{})
	l.node, l.others = awaitLeader(l.Cluster, s)
	l.net, l.log = nets[l.node.ID], logs[l.node.ID]
	for _, n := range append([]*rig.Node{l.node}, l.others...) {
		l.journals = append(l.journals, subscribe(t, n, api.SubscriptionConfig{Structure: s}))
	}
	time.Sleep(2 * time.Second) // sessions are open, and statuses show it
	l.before = l.node.Host.Groups()[0]
	l.net.setFull(true)
	for i := range congestedChanges {
		l.journals[0].propose(string(rune('a'+i)), 1)
		time.Sleep(10 * time.Millisecond) // an entry for each
	}
	synctest.Wait()
	return l
}

// hear has the leader get a message in the name of another replica, and work it off.
func (l *congestedLeader) hear(from *rig.Node, m *raftpb.Message) {
	l.node.Host.HandleMessage(from.ID, forged(l.T, from.Host.Groups()[0], l.before, m))
	synctest.Wait()
}

func (l *congestedLeader) awaitAll() {
	l.T.Helper()
	for _, j := range l.journals {
		l.Wait(time.Minute, "all changes", func() bool { return j.count() == congestedChanges })
	}
	same(l.T, l.journals...)
}

// forged is a message of raft's from one replica to another, which the first has not sent.
func forged(t testing.TB, from, to api.GroupStatus, m *raftpb.Message) api.Message {
	t.Helper()
	m.From, m.To = new(uint64(from.Replica)), new(uint64(to.Replica))
	payload, parts, err := raftcodec.Encode(1, m)
	if err != nil {
		t.Fatal(err)
	}
	return api.Message{Group: to.Group, From: from.Replica, To: to.Replica, Payload: payload, Parts: parts}
}

// fullNet refuses all bulk while it is full.
type fullNet struct {
	api.Network
	mu   sync.Mutex
	full bool
	sent []*raftpb.Message
}

func (n *fullNet) setFull(full bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.full, n.sent = full, nil
}

// appends are those that were sent since setFull.
func (n *fullNet) appends() []*raftpb.Message {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.sent
}

func (n *fullNet) Send(to id.Node, m api.Message) error {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.full && !m.Urgent {
		return api.ErrBusy
	}
	if rm, err := raftcodec.Decode(m.Bytes()[1:]); err == nil && !m.Urgent && rm.GetType() == raftpb.MsgApp {
		n.sent = append(n.sent, rm)
	}
	return n.Network.Send(to, m)
}
