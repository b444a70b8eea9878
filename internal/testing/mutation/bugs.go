package main

import "slices"

// bug is a mistake that somebody made, or could make, in one sentence of code.
type bug struct {
	name  string // for -bug and the table
	why   string // what is wrong with it
	edits []edit
	units []string // packages whose inner tests might see it
	rigs  []string // packages whose outer tests run clusters that might
	test  string   // the only test of those packages to run; empty: all
	sim   bool     // the simulation runs this code
	// simTest is the simulation's test that does; empty: TestSeeds.
	simTest string
	// whole are the choices with which seeds of the whole-cluster test run this code.
	whole string
	// wholeTest is a mode of the whole-cluster test that runs this code with its own choices.
	wholeTest string
}

// edit replaces a text that stands in the file exactly once.
type edit struct {
	file     string // from the module's root
	old, new string
}

const encodeForSnapshot = `	encoded := s.Encode()
	var w *snapshot.Writer
`

var bugs = slices.Concat([]bug{
	{
		name: "acknowledge before fsync",
		why:  "the log answers a batch that no sync has made durable",
		edits: []edit{{"wal/flush.go", `	if err := w.active.file.SyncData(); err != nil {
		return w.index.fail("sync "+w.active.name, err)
	}
	if w.opts.Syncs`, `	if w.opts.Syncs`}},
		units: []string{"wal"}, rigs: []string{"raftgroup/internal/hosttest"}, sim: true,
	},
	{
		name: "skip the session check at apply",
		why:  "every batch of a known session counts, whatever its numbers are",
		edits: []edit{{"raftgroup/internal/grouplog/session.go", `	case first > s.Last+1:
		return 0, VerdictGap
	case first+uint64(n)-1 <= s.Last:
		return 0, VerdictDuplicate
	}
	from = s.Last + 1
`, `	}
	from = first
`}},
		units: []string{"raftgroup/internal/replica", "raftgroup/internal/grouplog"}, rigs: []string{"raftgroup/internal/hosttest"}, sim: true,
	},
	{
		name: "adopt an unknown session",
		why:  "a batch of a session that was closed, expired or never opened opens it",
		edits: []edit{{"raftgroup/internal/grouplog/session.go", `	s := t.Live[id]
	switch {
	case s == nil:
		return 0, VerdictUnknown
`, `	s := t.Live[id]
	if s == nil {
		s = &Session{ID: id, Last: first - 1, Nonce: [16]byte{byte(id), byte(id >> 8), byte(id >> 16)}}
		t.add(s)
	}
	switch {
`}},
		units: []string{"raftgroup/internal/replica", "raftgroup/internal/grouplog"}, rigs: []string{"raftgroup/internal/hosttest"}, sim: true,
	},
	{
		name:  "label a snapshot off by one",
		why:   "the label is that of the entry after the state, so whoever loads it skips that entry",
		edits: []edit{{"raftgroup/internal/snapfiles/store.go", encodeForSnapshot, "\ts.Index++\n" + encodeForSnapshot}},
		units: []string{"raftgroup/internal/replica", "raftgroup/internal/grouplog"}, rigs: []string{"raftgroup/internal/hosttest"}, sim: true,
	},
	{
		name:  "drop the session table from the snapshot",
		why:   "who starts behind the snapshot knows no session",
		edits: []edit{{"raftgroup/internal/snapfiles/store.go", encodeForSnapshot, "\ts.Sessions = grouplog.SessionTable{}\n" + encodeForSnapshot}},
		units: []string{"raftgroup/internal/replica", "raftgroup/internal/grouplog"}, rigs: []string{"raftgroup/internal/hosttest"}, sim: true,
	},
	{
		name:  "store today's membership with an older snapshot",
		why:   "the membership is that of the apply cursor, not that of the snapshot's place",
		edits: []edit{{"raftgroup/internal/replica/source.go", "\tref, err := g.host.Files.WriteSnapshot(", "\tat.Conf, at.Members = g.state.Conf, g.state.Members\n\tref, err := g.host.Files.WriteSnapshot("}},
		units: []string{"raftgroup/internal/replica", "raftgroup/internal/grouplog"}, rigs: []string{"raftgroup/internal/hosttest"}, sim: true,
	},
	{
		name: "reuse a ReplicaID",
		why:  "the lowest ID that nobody has just now is given out, one that was given up included",
		edits: []edit{{"raftgroup/internal/grouplog/membership.go", `	o.Intent, o.OK = s.next, true
	s.next++
`, `	o.Intent, o.OK = 1, true
	for s.MayAdd(uint64(o.Intent)) {
		o.Intent++
	}
	s.next = max(s.next, o.Intent+1)
`}},
		units: []string{"raftgroup/internal/replica", "raftgroup/internal/grouplog"}, rigs: []string{"raftgroup/internal/hosttest"}, sim: true,
	},
	{
		name:  "ignore a CRC: of a frame in the log",
		why:   "recovery believes frames that do not match their checksum",
		edits: []edit{{"wal/scan.go", `f.ok = frameCRC(data[pos:next], chain) == fh.crc`, `f.ok = frameCRC(data[pos:next], chain) == fh.crc || true`}},
		units: []string{"wal"}, rigs: []string{"raftgroup/internal/hosttest"}, sim: true,
	},
	{
		name: "ignore a CRC: of a chunk in a snapshot",
		why:  "the user's bytes are handed out as they lie on the disk",
		edits: []edit{{"snapshot/stream.go", `if chunkCRC(s.seed, s.chunks, s.chunkHdr[:4], b) != binary.LittleEndian.Uint32(s.chunkHdr[4:]) {`,
			`if chunkCRC(s.seed, s.chunks, s.chunkHdr[:4], b) != binary.LittleEndian.Uint32(s.chunkHdr[4:]) && false {`}},
		units: []string{"snapshot"}, rigs: []string{"raftgroup/internal/hosttest"}, sim: true,
	},
	{
		name: "treat a hole in the log as its end",
		why:  "a batch that cannot be read ends the log, although later ones say that it was durable",
		edits: []edit{
			{"wal/scan.go", `			next := r.findBatch(sc, off+batchAlign, off)
`, `			next := int64(-1)
`},
			{"wal/scan.go", `if !whole && sc.last && r.findBatch(sc, off+batchAlign, off) < 0 && len(sc.unread) == 0 {`, `if !whole && sc.last {`},
		},
		units: []string{"wal"}, rigs: []string{"raftgroup/internal/hosttest"}, sim: true,
	},
	{
		name: "let two creators of one ID both start",
		why:  "a second Create of an ID that lives succeeds too",
		edits: []edit{{"internal/catalog/machine.go", `	case lives:
		m.abandon(c.token)
		return Exists
`, `	case lives:
`}},
		units: []string{"internal/catalog"}, rigs: []string{"internal/catalog"}, sim: true,
	},
	{
		name:  "count what was sent as written",
		why:   "a leader hints that an entry needs only the follower's disk, and has not synced it itself",
		edits: []edit{{"raftgroup/internal/commithint/leader.go", `= replica, pr.Match, pr.Next-1`, `= replica, pr.Next-1, pr.Next-1`}},
		units: []string{"raftgroup/internal/commithint", replica}, rigs: []string{"raftgroup/internal/hosttest"}, sim: true,
	},
	{
		name:  "hint during a joint change",
		why:   "a leader counts one majority of all voters where two majorities must agree",
		edits: []edit{{"raftgroup/internal/commithint/leader.go", `!grouplog.IsJoint(conf) && appliedTerm`, `(grouplog.IsJoint(conf) || true) && appliedTerm`}},
		units: []string{"raftgroup/internal/commithint", replica}, rigs: []string{"raftgroup/internal/hosttest"}, sim: true,
	},
	{
		name:  "relay a hint unchanged",
		why:   "a learner commits entries that still lack the relay's disk",
		edits: []edit{{"raftgroup/internal/commithint/follower.go", `return commit, wire.CommitHint{Term: h.Term, Index: commit}`, `return commit, h`}},
		units: []string{"raftgroup/internal/commithint", replica}, rigs: []string{"raftgroup/internal/hosttest"}, sim: true,
	},
	{
		name:  "read behind a follower",
		why:   "a leader answers a read barrier by what it knows to be committed, and followers may have applied more",
		edits: []edit{{"raftgroup/internal/replica/readindex.go", `max(s.Index, r.floor, 1)`, `max(s.Index, 1)`}},
		units: []string{"raftgroup/internal/replica"}, rigs: []string{"raftgroup/internal/hosttest"},
	},
	{
		name:  "lose what a full commit channel refuses",
		why:   "a step that delivers directly does not leave the rest of the batch to the subscription",
		edits: []edit{{"raftgroup/internal/subscription/direct.go", `d.ready = got.Payloads[i:]`, `d.ready = nil`}},
		units: []string{"raftgroup/internal/subscription"}, sim: true,
	},
	{
		name:  "renew an expiring session",
		why:   "a leader acknowledges a keep-alive although the session's expiry is in its log",
		edits: []edit{{"raftgroup/internal/lease/table.go", `s.TTL == 0 || !t.grants[s.ID].expiring.IsZero()`, `s.TTL == 0`}},
		units: []string{"raftgroup/internal/lease"},
	},
	{
		name:  "count a lease from the acknowledgement",
		why:   "a slow acknowledgement lets the owner's lease outlast the leader's",
		edits: []edit{{"raftgroup/internal/lease/keeper.go", `k.epoch.Add(sent)`, `k.env.BootClock.Now()`}},
		units: []string{"raftgroup/internal/lease"},
	},
	{
		name:  "read delay: no gate on direct delivery",
		why:   "a commit channel receives a change at once, while other nodes still serve reads without it",
		edits: []edit{{"raftgroup/internal/replica/sessions.go", `g.cursor.visible() == g.state.Index && subscription.CanDeliverDirect`, `subscription.CanDeliverDirect`}},
		sim:   true, simTest: "TestReadDelay",
	},
	{
		name:  "read delay: no clock margin",
		why:   "a slow clock keeps a ReadIndex result valid after a fast clock has released the next change",
		edits: []edit{{"raftgroup/internal/readdelay/readdelay.go", `atLeast(delay) - clockError`, `delay - clockError`}},
		sim:   true, simTest: "TestReadDelay",
	},
	{
		name:  "read delay: delete at once",
		why:   "a deletion returns while a node that is cut off still serves reads",
		edits: []edit{{"raftgroup/internal/replica/readdelay.go", `g.isLeader() && g.cursor.visible() >= g.state.Index`, `g.isLeader()`}},
		sim:   true, simTest: "TestReadDelay",
	},
	{
		name:  "give a delivery timeout no margin",
		why:   "the queue delivers an item again while a consumer with a slower clock still owns it",
		edits: []edit{{"structures/queue/timeout.go", `longest + longest/4`, `longest`}},
		units: []string{"structures/queue"},
	},
	{
		name:  "count a map lease from the answer",
		why:   "after a slow answer, KeepAlive still runs when the lease's keys are gone",
		edits: []edit{{"structures/kv/keepalive.go", `	exists := make(`, "\tsent = time.Now()\n\texists := make("}},
		units: []string{"structures/kv"},
	},
	{
		name:  "never change a session's subkey",
		why:   "a long session encrypts more batches under one key than random nonces allow",
		edits: []edit{{"internal/crypt/batch.go", `b.First / changesPerSubkey`, `0`}},
		units: []string{"internal/crypt"},
	},
	{
		name:  "read a clock that stops during suspend",
		why:   "a machine that wakes up still trusts a lease that has expired",
		edits: []edit{{"internal/node/bootclock_linux.go", `unix.CLOCK_BOOTTIME`, `unix.CLOCK_MONOTONIC`}},
		units: []string{"internal/node"},
	},
	{
		name:  "drop the record of abandoned writes",
		why:   "a sharded write can commit after a linearizable read on the same handle has missed it",
		edits: []edit{{"structures/sharded/router.go", `rt.ledgers[d.shard].add(d)`, `_ = d`}},
		whole: "store,hasty,non-voter",
	},
	{
		name: "distant read: reuse the neighbor's answer",
		why:  "a voter gives a learner an index that it got up to 50 ms before the request",
		edits: []edit{
			{"raftgroup/internal/replica/readroute.go", `	"slices"`, `	"slices"; "sync"; "time"`},
			{"raftgroup/internal/replica/readroute.go", `	return g.readBy(ctx, forwardedRead{history.DecodePosition(q.History)})
}`, `	type answer struct {
		point subscription.ReadPoint
		at    time.Time
	}
	if last, ok := answers.Load(g); ok && h.Clock.Now().Sub(last.(answer).at) < 50*time.Millisecond {
		return last.(answer).point, nil
	}
	if point, err = g.readBy(ctx, forwardedRead{history.DecodePosition(q.History)}); err == nil {
		answers.Store(g, answer{point, h.Clock.Now()})
	}
	return point, err
}

var answers sync.Map`},
		},
		sim: true, simTest: "TestDistantReads", wholeTest: "TestDistantReads",
	},
	{
		name: "distant read: join a round in flight",
		why:  "while rounds overlap, a caller takes the result of one that began before its call",
		edits: []edit{{"raftgroup/internal/subscription/readrounds.go", `	if q.next == nil {
`, `	if q.env.OverlappedReads.Load() > 0 && len(q.inFlight) > 0 {
		q.inFlight[0].waiting++
		return q.inFlight[0]
	}
	if q.next == nil {
`}},
		sim: true, simTest: "TestDistantReads", wholeTest: "TestDistantReads",
	},
}, ruleBugs, productBugs, bufferBugs)
