package grouplog

import (
	"bytes"
	"fmt"
	"testing"
	"time"
)

var t0 = time.Unix(1_000_000, 0)

// window is a proposer with a session and n proposals of size bytes.
func proposerWith(n, size int) *Proposer {
	p := &Proposer{}
	p.Opened(5, t0)
	for i := range n {
		b := make([]byte, size)
		copy(b, fmt.Sprint(i))
		p.Add(Proposal{Payload: b}, time.Time{})
	}
	return p
}

// sendOne sends the next batch and returns it decoded.
func sendOne(t testing.TB, p *Proposer, maxBytes int, now time.Time) Batch {
	t.Helper()
	data, n := p.Next(nil, maxBytes)
	if n == 0 {
		t.Fatal("nothing to send")
	}
	p.Accepted(n, now)
	b, err := DecodeBatch(data)
	if err != nil {
		t.Fatal(err)
	}
	return b
}

// awaitRewind lets time pass until the proposer goes back, and tells how much.
func awaitRewind(p *Proposer, now *time.Time) time.Duration {
	began := *now
	for p.sent > 0 {
		*now = now.Add(10 * time.Millisecond)
		p.Tick(*now)
	}
	return now.Sub(began)
}

type fates map[Fate]int

func (f fates) settle(s Settlement) { f[s.Fate]++ }

// Fifty batches on their way behind a hole are fifty gaps and one rewind.
func TestOneAttemptOneRewind(t *testing.T) {
	t.Parallel()
	p := proposerWith(51, 8)
	var flying []Batch
	for range 51 {
		flying = append(flying, sendOne(t, p, 8, t0))
	}
	rewinds := 0
	for _, b := range flying[1:] { // the first is lost
		if p.Dropped(b.Attempt) {
			rewinds++
		}
	}
	if rewinds != 1 || p.attempt != 1 || p.sent != 0 {
		t.Fatalf("%d rewinds, attempt %d, sent %d", rewinds, p.attempt, p.sent)
	}
	if b := sendOne(t, p, 1<<20, t0); b.First != 1 || b.Count != 51 || b.Attempt != 1 {
		t.Fatalf("%+v", b)
	}
	if p.Dropped(0) || p.attempt != 1 {
		t.Fatal("a gap of the old attempt caused a rewind of the new one")
	}
}

// A batch of an older attempt may count while a newer one is on its way.
func TestOldAttemptCounts(t *testing.T) {
	t.Parallel()
	p, f := proposerWith(6, 8), fates{}
	old := sendOne(t, p, 1<<20, t0)
	p.Rewind()
	sendOne(t, p, 16, t0)
	p.Counted(&old, 1, t0, f.settle)
	if f[FateCommitted] != 6 || p.settled != 6 || p.sent != 0 || len(p.window) != 0 {
		t.Fatalf("%v, %+v", f, p)
	}
	p.Add(Proposal{Payload: []byte("7")}, time.Time{})
	if b := sendOne(t, p, 16, t0); b.First != 7 {
		t.Fatalf("goes on at %d", b.First)
	}
}

// Half a duplicate settles only what it counts.
func TestHalfDuplicateSettlesItsRest(t *testing.T) {
	t.Parallel()
	p, f := proposerWith(4, 8), fates{}
	first := sendOne(t, p, 16, t0)
	p.Rewind()
	all := sendOne(t, p, 1<<20, t0)
	p.Counted(&first, 1, t0, f.settle)
	p.Counted(&all, 3, t0, f.settle)
	if f[FateCommitted] != 4 || p.settled != 4 {
		t.Fatalf("%v, settled %d", f, p.settled)
	}
}

func TestTimeoutsBackOff(t *testing.T) {
	t.Parallel()
	p, now := proposerWith(1, 8), t0
	var waits []time.Duration
	for range 7 {
		sendOne(t, p, 8, now)
		waits = append(waits, awaitRewind(p, &now))
	}
	want := []time.Duration{2, 4, 8, 16, 32, 32, 32}
	for i, w := range want {
		if waits[i] != w*time.Second {
			t.Fatalf("waits %v, want %v seconds", waits, want)
		}
	}
	b := sendOne(t, p, 8, now)
	p.Counted(&b, 1, now, nil)
	if p.timeout() != minRetryAfter {
		t.Fatal("progress did not restore the patience")
	}
}

// Where commits are slow, one is sent twice, and not each. Where they are fast again, a loss is soon made up for.
func TestTimeoutFollowsTheCommits(t *testing.T) {
	t.Parallel()
	p, now := proposerWith(0, 0), t0
	for _, c := range []struct {
		took   time.Duration
		copies uint32
	}{{3 * time.Second, 1}, {5 * time.Second, 0}, {9 * time.Second, 10}, {900 * time.Millisecond, 0}, {900 * time.Millisecond, 0}} {
		before := p.attempt
		for range 10 {
			var burst [3]Batch
			for i := range burst {
				p.Add(Proposal{Payload: []byte("a")}, time.Time{})
				burst[i] = sendOne(t, p, 8, now)
			}
			for end := now.Add(c.took); now.Before(end); now = now.Add(time.Millisecond) {
				if p.Tick(now); p.sent == 0 {
					sendOne(t, p, 8, now)
				}
			}
			for _, b := range burst {
				p.Counted(&b, b.First, now, nil)
			}
		}
		if copies := p.attempt - before; copies != c.copies {
			t.Errorf("commits of %v: %d copies of ten, want %d", c.took, copies, c.copies)
		}
	}
	if p.timeout() != minRetryAfter {
		t.Errorf("the time-out stays at %v", p.timeout())
	}
}

// A batch without room goes again when those before it are settled, and has no time-out of its own.
func TestNoRoomBehindOthers(t *testing.T) {
	t.Parallel()
	p, now := proposerWith(2, 8), t0
	first := sendOne(t, p, 8, now)
	p.NoRoom(sendOne(t, p, 8, now).First)
	now = now.Add(time.Second)
	if p.Tick(now); p.sent != 2 {
		t.Fatal("the first one is sent twice")
	}
	awaitRewind(p, &now) // as it is after a time-out; the second one is no copy then
	p.NoRoom(sendOne(t, p, 8, now).First)
	p.NoRoom(sendOne(t, p, 8, now).First)
	p.Counted(&first, 1, now, nil)
	if wait := awaitRewind(p, &now); wait != firstRetryAfter || p.NextIsCopy() {
		t.Errorf("the second one goes after %v; as a copy: %v", wait, p.NextIsCopy())
	}
}

// A gap in the newest attempt shows that no original is on its way any more.
func TestGapEndsATimeout(t *testing.T) {
	t.Parallel()
	p, now := proposerWith(2, 8), t0
	sendOne(t, p, 16, now)
	awaitRewind(p, &now)
	sendOne(t, p, 8, now)
	if p.Dropped(sendOne(t, p, 8, now).Attempt); p.NextIsCopy() {
		t.Error("what is sent next counts as a copy")
	}
}

// What the network refuses is sent again soon, and while it goes on refusing no more often than what is lost.
func TestRefusalsBackOff(t *testing.T) {
	t.Parallel()
	p, now := proposerWith(1, 8), t0
	p.Refused() // another proposer's batch: this one has sent none
	sendOne(t, p, 8, now)
	if p.Tick(now.Add(time.Second)); !p.Rewind() {
		t.Fatal("it has gone back for nothing")
	}
	for _, want := range []time.Duration{50, 100, 200, 400, 800, 1600, 2000, 2000} {
		sendOne(t, p, 8, now)
		p.Refused()
		if wait := awaitRewind(p, &now); wait != want*time.Millisecond {
			t.Fatalf("waits %v, want %d ms", wait, want)
		}
	}
}

// What is past its deadline goes as void from then on, under its number.
func TestDeadlineVoids(t *testing.T) {
	t.Parallel()
	p, f := proposerWith(0, 0), fates{}
	p.Add(Proposal{Payload: []byte("keeps")}, time.Time{})
	p.Add(Proposal{Payload: []byte("expires")}, t0.Add(time.Second))
	sendOne(t, p, 1<<20, t0) // lost
	p.Expire(t0.Add(time.Second), f.settle)
	p.Tick(t0.Add(3 * time.Second))
	b := sendOne(t, p, 1<<20, t0.Add(3*time.Second))
	if b.First != 1 || b.Void(0) || !b.Void(1) {
		t.Fatalf("%+v", b)
	}
	p.Counted(&b, 1, t0.Add(3*time.Second), f.settle)
	if f[FateCommitted] != 1 || f[FateVoided] != 1 {
		t.Fatalf("%v", f)
	}
}

// The copy with the payload came first: the log decides, not the deadline.
func TestLateButCommitted(t *testing.T) {
	t.Parallel()
	p, f := proposerWith(0, 0), fates{}
	p.Add(Proposal{Payload: []byte("late")}, t0.Add(time.Second))
	b := sendOne(t, p, 1<<20, t0)
	p.Expire(t0.Add(5*time.Second), f.settle)
	p.Counted(&b, 1, t0.Add(5*time.Second), f.settle)
	if f[FateCommitted] != 1 {
		t.Fatalf("%v", f)
	}
}

// On a link that is slower than the deadlines, proposals expire at every tick
// while those before them still arrive. Sending the whole window again for
// each would make the link slower still.
func TestExpiryDoesNotFloodASlowLink(t *testing.T) {
	t.Parallel()
	const total, size = 2000, 1000
	p, f, now := proposerWith(0, 0), fates{}, t0
	for i := range total {
		p.Add(Proposal{Payload: make([]byte, size)}, t0.Add(time.Duration(i)*5*time.Millisecond))
	}
	var pipe []Batch
	sent := 0
	for len(p.window) > 0 {
		if now = now.Add(100 * time.Millisecond); now.Sub(t0) > 5*time.Minute {
			t.Fatalf("%d proposals do not settle", len(p.window))
		}
		p.Expire(now, f.settle)
		p.Tick(now)
		for p.Unsent() > 0 {
			b := sendOne(t, p, 10*size, now)
			sent += len(b.Body)
			pipe = append(pipe, b)
		}
		if len(pipe) == 0 {
			continue
		}
		b := pipe[0] // one batch per tick comes through
		pipe = pipe[1:]
		if b.First <= p.settled+1 && b.First+uint64(b.Count)-1 > p.settled {
			p.Counted(&b, p.settled+1, now, f.settle)
		}
	}
	if sent > 2*total*size {
		t.Fatalf("%d bytes sent for %d bytes of proposals", sent, total*size)
	}
	t.Log(f, sent)
}

// A void number takes no room in a batch.
func TestVoidsAreSmall(t *testing.T) {
	t.Parallel()
	p := proposerWith(0, 0)
	for range 10 {
		p.Add(Proposal{Payload: make([]byte, 1000)}, t0.Add(time.Second))
	}
	sendOne(t, p, 1<<20, t0)
	p.Expire(t0.Add(time.Second), nil)
	p.Rewind()
	if p.Fills(1000) {
		t.Error("ten voids fill a batch")
	}
	if b := sendOne(t, p, 1000, t0); b.Count != 10 || len(b.Body) != 0 {
		t.Errorf("%d numbers, %d bytes", b.Count, len(b.Body))
	}
}

func TestBatchBounds(t *testing.T) {
	t.Parallel()
	p := proposerWith(3, 100)
	if p.Fills(301) || !p.Fills(300) {
		t.Error("fills is wrong about 300 bytes")
	}
	if b := sendOne(t, p, 250, t0); b.Count != 2 {
		t.Errorf("%d in a batch of 250 bytes", b.Count)
	}
	p.Add(Proposal{Payload: make([]byte, 1000)}, time.Time{})
	if b := sendOne(t, p, 50, t0); b.Count != 1 {
		t.Errorf("%d, want the large one alone", b.Count)
	}
	p = proposerWith(maxBatchCount+1, 0)
	if !p.Fills(1) {
		t.Error("a full count does not fill")
	}
	if b := sendOne(t, p, 1, t0); b.Count != maxBatchCount {
		t.Errorf("%d in a batch of empty proposals", b.Count)
	}
	if data, n := (&Proposer{}).Next(nil, 1); data != nil || n != 0 {
		t.Error("a batch without a session")
	}
}

func noneOutlives(*Proposal) bool { return false }
func allOutlive(*Proposal) bool   { return true }

func TestUncommittedProposalsOutliveTheirSession(t *testing.T) {
	t.Parallel()
	p, f := proposerWith(0, 0), fates{}
	p.Add(Proposal{Payload: []byte("committed")}, time.Time{})
	p.Add(Proposal{Payload: []byte("a")}, time.Time{})
	p.Add(Proposal{Payload: []byte("bound"), OnlyIn: p.Session}, time.Time{})
	p.Add(Proposal{Payload: []byte("expired")}, t0.Add(time.Second))
	p.Add(Proposal{Payload: []byte("awaited"), Waiter: t}, time.Time{})
	p.Add(Proposal{Payload: []byte("b")}, t0.Add(time.Hour))
	sendOne(t, p, 1<<20, t0)
	p.Add(Proposal{Payload: []byte("c")}, time.Time{})
	p.Expire(t0.Add(time.Second), f.settle)

	p.Ended(1, true, t0, func(p *Proposal) bool { return p.Waiter == nil }, f.settle)
	if f[FateCommitted] != 1 || f[FateNever] != 3 || p.InFlight() != 0 {
		t.Fatalf("%v, %s", f, p)
	}
	p.Opened(99, t0)
	b := sendOne(t, p, 1<<20, t0)
	if got := bytes.Join(CopyPayloads(nil, &b, 1), nil); b.Session != 99 || b.First != 1 || string(got) != "abc" {
		t.Fatalf("the next session sends %q in %+v", got, b)
	}
	if p.Expire(t0.Add(time.Hour), f.settle); !p.window[1].void {
		t.Fatal("the deadline was lost with the session")
	}
}

func TestEnded(t *testing.T) {
	t.Parallel()
	setup := func() *Proposer {
		p := proposerWith(5, 8)
		sendOne(t, p, 24, t0) // 1..3
		return p
	}
	// The record is there: what did not count never will.
	p, f := setup(), fates{}
	p.Ended(2, true, t0, noneOutlives, f.settle)
	if f[FateCommitted] != 2 || f[FateNever] != 1 || len(p.window) != 2 || p.Session != 0 {
		t.Fatalf("%v, %+v", f, p)
	}
	// What never left goes on under the next session, numbered from one.
	p.Opened(9, t0)
	if b := sendOne(t, p, 1<<20, t0); b.Session != 9 || b.First != 1 || b.Count != 2 || b.Attempt != 0 {
		t.Fatalf("%+v", b)
	}
	// A rewind does not make what was sent unsent.
	p, f = setup(), fates{}
	p.Rewind()
	p.Ended(0, true, t0, noneOutlives, f.settle)
	if f[FateNever] != 3 || len(p.window) != 2 {
		t.Fatalf("%v", f)
	}
	p, f = setup(), fates{}
	p.Ended(0, false, t0, allOutlive, f.settle)
	if f[FateUnknown] != 3 || len(p.window) != 2 {
		t.Fatalf("%v", f)
	}
	p, f = setup(), fates{}
	p.Abandon(f.settle)
	if f[FateUnknown] != 3 || f[FateNever] != 2 {
		t.Fatalf("%v", f)
	}
}

func TestReconcile(t *testing.T) {
	t.Parallel()
	p, f := proposerWith(2, 8), fates{}
	p.Add(Proposal{Payload: []byte("void")}, t0.Add(time.Second))
	sendOne(t, p, 1<<20, t0)
	p.Expire(t0.Add(time.Second), f.settle)
	p.Rewind()
	sendOne(t, p, 1<<20, t0.Add(time.Second))
	p.Add(Proposal{Payload: []byte("open")}, time.Time{})
	p.Reconcile(3, t0.Add(time.Second), f.settle)
	if f[FateCommitted] != 2 || f[FateUnknown] != 1 || p.settled != 3 || len(p.window) != 1 {
		t.Fatalf("%v, settled %d", f, p.settled)
	}
	p.Reconcile(3, t0, f.settle) // nothing new
	if p.settled != 3 || len(p.window) != 1 {
		t.Fatal("a jump without news settled something")
	}
}

// A void is not kept waiting by the long patience that earlier time-outs left.
func TestVoidDoesNotWaitForALongRetry(t *testing.T) {
	t.Parallel()
	p := proposerWith(0, 0)
	p.timeouts = 4
	p.Add(Proposal{Payload: []byte("x")}, t0.Add(time.Second))
	sendOne(t, p, 8, t0)
	for now := t0; p.sent > 0; now = now.Add(100 * time.Millisecond) {
		if now.Sub(t0) > minRetryAfter+time.Second {
			t.Fatal("not proposed as void")
		}
		p.Expire(now, nil)
		p.Tick(now)
	}
	if b := sendOne(t, p, 8, t0.Add(3*time.Second)); !b.Void(0) {
		t.Fatal("not void")
	}
}

// TestCarriedOverWindowSettlesOnce: a subscription moves to a replica that was
// seeded before its last batch counted. The batch comes by again, and must not
// settle the proposals that stand in the window now, which were never sent.
func TestCarriedOverWindowSettlesOnce(t *testing.T) {
	t.Parallel()
	now := time.Unix(0, 0)
	settled := make(fates)
	p := proposerWith(20, 1)
	p.Opened(7, now)
	old := sendOne(t, p, 1<<20, now)
	p.Counted(&old, 1, now, settled.settle)
	for range 20 {
		p.Add(Proposal{Payload: []byte{1}}, time.Time{})
	}
	p.Reconcile(0, now, settled.settle) // the table of the new replica: nothing has counted
	p.Counted(&old, 1, now, settled.settle)
	if settled[FateCommitted] != 20 || len(p.window) != 20 {
		t.Fatalf("settled %v, %d proposals left of 20 that were not sent", settled, len(p.window))
	}
	// What goes out now comes right behind.
	b := sendOne(t, p, 1<<20, now)
	if b.First != 21 || b.Count != 20 {
		t.Fatalf("the next batch holds %d from %d on", b.Count, b.First)
	}
	p.Counted(&b, 21, now, settled.settle)
	if settled[FateCommitted] != 40 || len(p.window) != 0 {
		t.Fatalf("settled %v, %d proposals left", settled, len(p.window))
	}
}

// TestCarriedOverWindowSkipsWhatItMissed: the other way round, the new replica
// stands behind entries whose numbers counted and that this proposer never saw.
func TestCarriedOverWindowSkipsWhatItMissed(t *testing.T) {
	t.Parallel()
	now := time.Unix(0, 0)
	settled := make(fates)
	p := proposerWith(20, 1)
	p.Opened(7, now)
	b := sendOne(t, p, 1<<20, now)
	p.Counted(&b, 11, now, settled.settle) // 1 to 10 counted in an earlier copy
	if settled[FateCommitted] != 20 || len(p.window) != 0 {
		t.Fatalf("settled %v, %d proposals left", settled, len(p.window))
	}
}
