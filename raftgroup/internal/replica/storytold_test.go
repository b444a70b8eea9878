package replica

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/cockroachdb/datadriven"
	"go.etcd.io/raft/v3/raftpb"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/grouppb"
	"github.com/copycat-replication/copycat/raftgroup/api"
	"github.com/copycat-replication/copycat/raftgroup/internal/grouplog"
	"github.com/copycat-replication/copycat/raftgroup/internal/wire"
)

// What a story shows: the log as the production code decides it, what
// subscribers get, what lies on the network.

// spoken is a payload as a story writes it.
func spoken(p []byte) string {
	if len(p) == 0 {
		return "<empty>"
	}
	if len(p) > 100 {
		return string(bytes.TrimRight(p, ".")) + "…"
	}
	return string(p)
}

func unspoken(w string) []byte {
	switch w {
	case "<empty>":
		return []byte{}
	case "<nil>":
		return nil
	}
	return []byte(w)
}

// whose names a session.
func (s *stage) whose(session uint64) string {
	if name, ok := s.names[session]; ok {
		return name
	}
	return "nobody"
}

func span(first, count uint64) string {
	if count == 1 {
		return fmt.Sprint(first)
	}
	return fmt.Sprintf("%d..%d", first, first+count-1)
}

// log tells the committed entries of a node's log that were not told yet, and
// what each means: the applied state of a replica decides it, anew.
func (tl *teller) log(t testing.TB, d *datadriven.TestData) error {
	s := tl.s
	n, all := s.nodes[0], false
	if d != nil {
		n, all = tl.node(t, d, value(d, "on", "1")), slices.Contains(words(d), "all")
	}
	g, ok := n.host.Replica(s.genesis.Group.Structure)
	if !ok {
		return api.ErrUnknownGroup
	}
	first, err := g.store.FirstIndex()
	if err != nil {
		return err
	}
	st := grouplog.NewState(g.key, g.genesis.Members, g.genesis.Options)
	if held := g.files.Names()[0]; first > 1 || (held.Index > 0 && !all) {
		if st, err = g.host.Files.SnapshotState(g.Dir(), held); err != nil {
			return err
		}
		if st.Index > s.told {
			tl.say("up to N = %d in a snapshot", st.Commits)
			s.told = st.Index
		}
	}
	if all {
		s.told = st.Index
	}
	for st.Index < g.cursor.applied.Load() {
		entries, err := g.store.ReadEntries(st.Index+1, g.cursor.applied.Load()+1, 1<<30)
		if err != nil {
			return err
		}
		for _, e := range entries {
			o, err := st.Apply(e)
			if err != nil {
				return err
			}
			if o.Index > s.told {
				tl.entry(st, &o, e)
				s.told = o.Index
			}
		}
	}
	tl.sayDropped()
	return nil
}

// entry tells what one entry meant. Raft's own are left out.
func (tl *teller) entry(st *grouplog.State, o *grouplog.Outcome, e *raftpb.Entry) {
	s := tl.s
	if o.Kind == grouplog.KindBatch && o.Verdict != grouplog.VerdictCounts {
		tl.dropped = append(tl.dropped, fmt.Sprintf("%s %s", s.batch(&o.Batch), s.verdict(st, o)))
		return
	}
	tl.sayDropped()
	switch {
	case o.Kind == grouplog.KindBatch:
		tl.say("%s %s", s.batch(&o.Batch), s.verdict(st, o))
	case o.Kind == grouplog.KindSessionOpen && o.Repeated:
		tl.say("another open with the nonce of a session that lives: opens nothing")
	case o.Kind == grouplog.KindSessionOpen && o.OK:
		tl.say("a session is opened on node %d: %s's", nodeNumber(o.Node), s.whose(o.Session))
		for _, ended := range o.Ended {
			tl.say("  which ends the session of %s", s.whose(ended))
		}
	case o.Kind == grouplog.KindSessionOpen:
		tl.say("a session on node %d is refused: too many", nodeNumber(o.Node))
	case o.Kind == grouplog.KindSessionClose:
		tl.say("the session of %s is closed%s", s.whose(o.Session), void(o.OK))
	case o.Kind == grouplog.KindSessionExpire:
		tl.say("the session of %s is expired%s", s.whose(o.Session), void(o.OK))
	case o.Kind == grouplog.KindBase && o.OK:
		tl.say("base: %s brings %s", s.whose(o.Session), spoken(o.Base))
	case o.Kind == grouplog.KindBase:
		tl.say("base of %s: there is one already", s.whose(o.Session))
	case o.Kind == grouplog.KindSnapshotRequest:
		tl.say("%s is asked for a snapshot of N = %d%s", s.whose(o.Session), st.Commits, void(o.OK))
	case o.Kind == grouplog.KindSnapshotAnnounce:
		tl.announced(st, o, e)
	case o.Kind == grouplog.KindReplicaIntent && o.OK:
		tl.say("node %d may have replica %d", nodeNumber(o.Node), o.Intent)
	case o.Kind == grouplog.KindIntentAbandon:
		tl.say("replica %d is given up%s", o.Intent, void(o.OK))
	case o.Kind == grouplog.KindDeleted:
		tl.say("the structure is deleted%s", void(o.OK))
	case o.Conf != nil:
		tl.say("members: %s", spokenConf(st.Conf))
	}
}

// sayDropped tells the batches in a row that did not count.
func (tl *teller) sayDropped() {
	tl.sayMany(tl.dropped)
	tl.dropped = nil
}

// sayMany tells lines; of many, the first and the last.
func (tl *teller) sayMany(lines []string) {
	for i, line := range lines {
		switch rest := len(lines) - 2; {
		case rest <= 2 || i == 0 || i == rest+1:
			tl.say("%s", line)
		case i == 1:
			tl.say("… %d more …", rest)
		}
	}
}

func void(ok bool) string {
	if ok {
		return ""
	}
	return ": void"
}

func (tl *teller) announced(st *grouplog.State, o *grouplog.Outcome, e *raftpb.Entry) {
	var m grouppb.SnapshotAnnounce
	if err := grouplog.DecodeRecord(e.GetData(), &m); err != nil {
		tl.say("announcement that cannot be read: %v", err)
		return
	}
	why := ""
	switch {
	case o.OK:
	case m.Ref.Index == st.Announced.Ref.Index:
		why = ": there is one of that place already"
	default:
		why = ": void"
	}
	tl.say("snapshot of N = %d announced by node %d, made by %s%s", m.Ref.Commits, nodeNumber(id.Node(m.Node)), tl.s.whose(m.Ref.Maker), why)
}

func (s *stage) batch(b *grouplog.Batch) string {
	var out []string
	body := b.Body
	for i := range b.Count {
		if b.Void(i) {
			out = append(out, "void")
			continue
		}
		out = append(out, spoken(body[:b.Length(i)]))
		body = body[b.Length(i):]
	}
	shown := strings.Join(out, " ")
	if len(out) > 5 {
		shown = fmt.Sprintf("%s … %s", out[0], out[len(out)-1])
	}
	return fmt.Sprintf("%s %s (%s):", s.whose(b.Session), span(b.First, uint64(b.Count)), shown)
}

func (s *stage) verdict(st *grouplog.State, o *grouplog.Outcome) string {
	switch o.Verdict {
	case grouplog.VerdictGap:
		return "a gap, dropped whole"
	case grouplog.VerdictUnknown:
		return "of no live session, dropped"
	case grouplog.VerdictDuplicate:
		return "duplicate, dropped"
	}
	counts := st.Commits - o.FirstN + 1
	was := ""
	if dup := o.From - o.Batch.First; dup > 0 {
		was = fmt.Sprintf("%s duplicate, ", span(o.Batch.First, dup))
	}
	if counts == 0 {
		return was + span(o.From, uint64(o.Batch.Count)-(o.From-o.Batch.First)) + " void, settled"
	}
	return was + "N = " + span(o.FirstN, counts)
}

func nodeNumber(n id.Node) int { return int(binary.BigEndian.Uint64(n[8:])) }

func spokenConf(c *raftpb.ConfState) string {
	out := "voters " + strings.Trim(fmt.Sprint(c.GetVoters()), "[]")
	if grouplog.IsJoint(c) {
		out += " joint with " + strings.Trim(fmt.Sprint(c.GetVotersOutgoing()), "[]")
	}
	if len(c.GetLearners()) > 0 {
		out += ", learners " + strings.Trim(fmt.Sprint(c.GetLearners()), "[]")
	}
	return out
}

func (tl *teller) sessions(n *stageNode) error {
	return tl.s.inStep(n, func(g *Replica) {
		for _, ss := range g.state.Sessions.Sorted() {
			tl.say("%s on node %d: last %d", tl.s.whose(ss.ID), nodeNumber(ss.Node), ss.Last)
		}
		if tl.out.Len() == 0 {
			tl.say("none")
		}
	})
}

func (tl *teller) members(n *stageNode) error {
	return tl.s.inStep(n, func(g *Replica) {
		tl.say("%s", spokenConf(g.state.Conf))
		for _, r := range slices.Sorted(maps.Keys(g.state.Members)) {
			if r != id.Replica(nodeNumber(g.state.Members[r])) {
				tl.say("replica %d is on node %d", r, nodeNumber(g.state.Members[r]))
			}
		}
	})
}

// snapshot tells which snapshot a node holds, what is in it, and which files lie on its disk.
func (tl *teller) snapshot(n *stageNode) error {
	return tl.s.inStep(n, func(g *Replica) {
		if g.snaps.Held().Index == 0 {
			tl.say("none held")
		} else if st, err := g.host.Files.SnapshotState(g.Dir(), g.snaps.Held()); err != nil {
			tl.say("held, of N = %d, and not readable: %v", g.snaps.Held().Commits, err)
		} else {
			tl.say("of N = %d; %s", st.Commits, spokenConf(st.Conf))
			for _, ss := range st.Sessions.Sorted() {
				tl.say("  session of %s: last %d", tl.s.whose(ss.ID), ss.Last)
			}
		}
		names, err := n.fs.List(fmt.Sprintf("snapshots/%016x", g.localID))
		if err != nil {
			tl.say("files: %v", err)
		}
		tl.say("%d files on the disk", len(names))
	})
}

// rest tells which replicas have fallen quiet.
func (tl *teller) rest() error {
	for _, n := range tl.s.nodes {
		if !n.up {
			continue
		}
		if err := tl.s.inStep(n, func(g *Replica) { tl.say("node %d is quiet: %t", n.n, g.quietness.quiet) }); err != nil {
			return err
		}
	}
	return nil
}

func (s *stage) heldParcels() []*parcel {
	var out []*parcel
	for _, p := range s.flight {
		if s.isHeld(p) {
			out = append(out, p)
		}
	}
	return out
}

func (s *stage) isHeld(p *parcel) bool {
	return p.pinned || p.among(s.holds) || s.nodes[p.to-1].stops
}

func (s *stage) drop(p *parcel) {
	s.flight = slices.DeleteFunc(s.flight, func(o *parcel) bool { return o == p })
}

// among reports whether one of the links selects the message.
func (p *parcel) among(links []link) bool {
	return slices.ContainsFunc(links, func(l link) bool {
		return (l.from == 0 || l.from == p.from) && (l.to == 0 || l.to == p.to) && (l.kind == "" || l.kind == p.kind())
	})
}

func (p *parcel) kind() string {
	if p.raft == nil {
		if p.message.Payload[0] == wire.KindCommitHint {
			return "hints"
		}
		return "something else"
	}
	switch p.raft.GetType() {
	case raftpb.MsgProp:
		return "proposals"
	case raftpb.MsgApp, raftpb.MsgSnap:
		return "appends"
	case raftpb.MsgAppResp:
		return "answers"
	}
	return "rest"
}

// describe tells what a message is.
func (s *stage) describe(p *parcel) string {
	head := fmt.Sprintf("%d to %d:", p.from, p.to)
	if p.raft.GetType() != raftpb.MsgProp {
		return head + " " + p.kind()
	}
	for _, e := range p.raft.GetEntries() {
		kind, _, err := grouplog.EntryKind(e.GetData())
		switch {
		case err != nil:
			head += " unreadable"
		case kind == grouplog.KindBatch:
			b, err := grouplog.DecodeBatch(e.GetData())
			if err != nil {
				head += " unreadable"
				continue
			}
			head += " " + strings.TrimSuffix(s.batch(&b), ":") + fmt.Sprintf(", attempt %d", b.Attempt)
		default:
			head += " " + spokenKind(kind)
		}
	}
	return head
}

func spokenKind(k grouplog.Kind) string {
	return cmp.Or(map[grouplog.Kind]string{
		grouplog.KindSessionOpen: "an open", grouplog.KindSessionClose: "a close", grouplog.KindSessionExpire: "an expiry", grouplog.KindBase: "a base",
		grouplog.KindSnapshotRequest: "a request for a snapshot", grouplog.KindSnapshotAnnounce: "an announcement", grouplog.KindReplicaIntent: "an intent",
	}[k], fmt.Sprintf("kind %d", k))
}
