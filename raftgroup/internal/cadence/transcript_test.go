package cadence

import (
	"fmt"
	"log/slog"
	"testing"
	"time"

	"github.com/cockroachdb/datadriven"
	"go.etcd.io/raft/v3/raftpb"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/raftgroup/internal/fixture"
	"github.com/copycat-replication/copycat/raftgroup/internal/grouplog"
	"github.com/copycat-replication/copycat/raftgroup/internal/hostenv"
)

// pair is the leader of three voters, and one of its followers.
type pair struct {
	cfg             hostenv.Config
	st              *grouplog.State
	now, heardAt    time.Time
	load            Load
	leader          Leader
	clock, follower Clock
}

const followerID = 2

// TestTranscripts runs the files in testdata. Each command is one step, and its output ends with the number of
// ticks that both sides then leave out. The arguments after, crowd, backlog and rtt change the facts first.
func TestTranscripts(t *testing.T) {
	t.Parallel()
	datadriven.Walk(t, "testdata", func(t *testing.T, path string) {
		p := &pair{st: fixture.NewTestState(), now: fixture.T0}
		p.cfg.TickInterval, p.cfg.ElectionTicks, p.cfg.SlowClockPause = 100*time.Millisecond, 10, 3
		p.leader.OnRole(p.now)
		datadriven.RunTest(t, path, func(t *testing.T, d *datadriven.TestData) string {
			p.setFacts(t, d)
			event := p.step(t, d)
			return fmt.Sprintf("%sleader skips %d, follower %d", event,
				p.leader.Skips(&p.clock, &p.cfg, p.load, d.HasArg("checking"), p.now), p.follower.FollowerSkips(&p.cfg, p.now.Sub(p.heardAt)))
		})
	})
}

// scan reads an optional argument, and reports whether it is there.
func scan[T int | uint64](t *testing.T, d *datadriven.TestData, key string, into *T) bool {
	if d.HasArg(key) {
		d.ScanArgs(t, key, into)
	}
	return d.HasArg(key)
}

// setFacts reads the common arguments. Times are in milliseconds.
func (p *pair) setFacts(t *testing.T, d *datadriven.TestData) {
	after, rtt := 1, 0
	scan(t, d, "after", &after)
	scan(t, d, "crowd", &p.load.Crowd)
	p.now, p.load.Backlog = p.now.Add(time.Duration(after)*time.Millisecond), d.HasArg("backlog")
	if scan(t, d, "rtt", &rtt) {
		p.cfg.RTT = func(id.Node) (time.Duration, bool) { return time.Duration(rtt) * time.Millisecond, true }
		p.clock.Measure(&p.cfg, p.st, p.now, slog.New(slog.DiscardHandler))
	}
}

func (p *pair) step(t *testing.T, d *datadriven.TestData) string {
	switch d.Cmd {
	case "heartbeat":
		m := &raftpb.Message{Type: raftpb.MsgHeartbeat.Enum(), To: fixture.U64(followerID)}
		p.leader.BeginStep(true)
		defer p.leader.EndTick()
		p.leader.Announce(&p.clock, &p.cfg, m, func() Load { return p.load }, p.now)
		if !p.leader.Admit(m, !d.HasArg("learner"), p.st.Members, p.now) {
			return "omitted; "
		}
		if d.HasArg("lost") {
			return "lost; "
		}
		return p.deliver(m)
	case "append": // which the follower acknowledges
		m := &raftpb.Message{Type: raftpb.MsgApp.Enum(), Index: new(uint64)}
		d.ScanArgs(t, "index", m.Index)
		p.clock.RepeatPause(m)
		scan(t, d, "old-pause", m.RejectHint)
		p.leader.OnAppend(followerID)
		p.leader.OnHeard(followerID, p.st, p.now)
		p.leader.OnAck(followerID, m.GetIndex())
		return p.deliver(m)
	case "cut":
		p.leader.Cut(&p.clock, true)
	case "wake":
		p.leader.OnWake(&p.clock, true, !d.HasArg("doubt"), p.now)
	case "look":
	default:
		d.Fatalf(t, "unknown command %s", d.Cmd)
	}
	return ""
}

func (p *pair) deliver(m *raftpb.Message) string {
	p.heardAt = p.now
	if p.follower.FollowPause(m) {
		return fmt.Sprintf("pause %d, ack may repeat; ", PauseIn(m))
	}
	return fmt.Sprintf("pause %d; ", PauseIn(m))
}
