package transport

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"net"
	"sync"
	"testing"
	"time"

	"github.com/copycat-replication/copycat/id"
)

// What is little goes out in Flush itself, and not by another goroutine's hand;
// what Queue takes waits for it.
func TestFlushWritesItself(t *testing.T) { withAndWithoutKey(t, testFlushWritesItself) }

func withAndWithoutKey(t *testing.T, test func(t *testing.T, key []byte)) {
	t.Parallel()
	t.Run("clear text", func(t *testing.T) { test(t, nil) })
	t.Run("key", func(t *testing.T) { test(t, oldKey) })
}

func testFlushWritesItself(t *testing.T, key []byte) {
	onBoth(t, func(t *testing.T, c *cluster) {
		c.key = key
		h := newRecorder()
		a := c.start(c.config(1, newRecorder()))
		c.start(c.config(2, h))
		if err := a.Send(nodeID(2), numbered(1, 0, 8)); err != nil {
			t.Fatal(err)
		}
		await(t, h.messages, "message")
		p := &a.findPeer(nodeID(2)).ordinary
		// The writer waits, and nothing is about to wake it: no ping is due, and none has to be answered.
		atRest := func() bool {
			p.mu.Lock()
			defer p.mu.Unlock()
			if p.sender == nil || p.busy || !p.asleep || len(p.wake) > 0 {
				return false
			}
			l := p.sender.live
			l.mu.Lock()
			defer l.mu.Unlock()
			return !l.pinged.IsZero() && !l.owed && !l.dirty
		}
		// A writer that has just been woken still looks at rest, so look twice.
		for was, is := false, atRest(); !was || !is; was, is = is, atRest() {
			time.Sleep(time.Millisecond)
		}
		before := a.Stats().MessagesSent
		for i := range uint64(3) {
			if err := a.Queue(nodeID(2), numbered(1, 1+i, 8)); err != nil {
				t.Fatal(err)
			}
		}
		if s := a.Stats(); s.MessagesSent != before {
			t.Fatalf("%d messages did not wait for Flush", s.MessagesSent-before)
		}
		a.Flush()
		if s := a.Stats(); s.MessagesSent != before+3 {
			t.Fatalf("%d of 3 messages are written when Flush returns", s.MessagesSent-before)
		}
		for i := range uint64(3) {
			if m := await(t, h.messages, "message"); number(m) != 1+i {
				t.Fatalf("message %d, want %d", number(m), 1+i)
			}
		}
	})
}

// A peer that takes nothing holds up nobody who sends: what a write in Flush
// leaves, the writer writes when it can, in order and whole.
func TestFlushNeverWaits(t *testing.T) { withAndWithoutKey(t, testFlushNeverWaits) }

func testFlushNeverWaits(t *testing.T, key []byte) {
	t.Parallel()
	c := tcpCluster(t)
	c.key = key
	h := newRecorder()
	release := make(chan struct{})
	var once sync.Once
	t.Cleanup(func() { once.Do(func() { close(release) }) })
	h.onBatch = func(_ id.Node, batch []Message) {
		<-release
		for _, m := range batch {
			h.messages <- m
		}
	}
	a := c.start(c.config(1, newRecorder()))
	c.start(c.config(2, h))
	const each, count = 16 << 10, 2000 // more than the kernel's buffers hold
	done := make(chan struct{})
	go func() {
		defer close(done)
		for i := range uint64(count) {
			m := numbered(1, i, each)
			if err := a.Send(nodeID(2), m); err != nil {
				t.Error(err)
				return
			}
		}
	}()
	await(t, done, "end of sending") // nothing is taken meanwhile
	if s := a.Stats(); s.MessagesSent == count {
		t.Fatal("all was written: the test shows nothing")
	}
	once.Do(func() { close(release) })
	for i := range uint64(count) {
		m := await(t, h.messages, "message")
		if number(m) != i || !bytes.Equal(m.Payload, numbered(1, i, each).Payload) {
			t.Fatalf("message %d came as %d, or changed", i, number(m))
		}
	}
}

// A write that fails in Flush is found by the writer, and reported.
func TestFlushReportsABrokenConnection(t *testing.T) {
	t.Parallel()
	c := tcpCluster(t)
	ha, h := newRecorder(), newRecorder()
	a := c.start(c.config(1, ha))
	c.start(c.config(2, h))
	if err := a.Send(nodeID(2), numbered(1, 0, 8)); err != nil {
		t.Fatal(err)
	}
	await(t, h.messages, "message")
	await(t, ha.events, "PeerUp")
	p := &a.findPeer(nodeID(2)).ordinary
	for rested := false; !rested; { // then hold the sender as a caller of Flush does
		p.mu.Lock()
		if rested = p.sender != nil && !p.busy; rested {
			p.busy = true
		}
		p.mu.Unlock()
	}
	s := p.sender
	if err := s.conn.raw.(*net.TCPConn).CloseWrite(); err != nil {
		t.Fatal(err)
	}
	p.mu.Lock()
	p.queue.push(numbered(1, 1, 8))
	p.busy = false
	p.mu.Unlock()
	p.flush()
	if e := await(t, ha.events, "PeerDown"); e.err == nil {
		t.Fatal(e)
	}
	if st := a.Stats(); st.MessagesSent+st.MessagesDropped != 2 {
		t.Fatalf("two messages were accepted: %+v", st)
	}
}

// BenchmarkSendDirect is the way of a single small message to the socket.
func BenchmarkSendDirect(b *testing.B) {
	c := tcpCluster(b)
	h := newRecorder()
	arrived := make(chan struct{}, 1)
	h.onBatch = func(id.Node, []Message) { arrived <- struct{}{} }
	a := c.start(c.config(1, newRecorder()))
	c.start(c.config(2, h))
	payload := binary.LittleEndian.AppendUint64(nil, 1)
	b.ReportAllocs()
	for b.Loop() {
		if err := a.Queue(nodeID(2), Message{Group: groupID(1), From: 1, To: 2, Payload: payload}); err != nil {
			b.Fatal(err)
		}
		a.Flush()
		<-arrived
	}
}

// TestFlushBehindAPartialWrite has the socket take a part of what one caller
// writes, and another caller flush before the writer has come to write the rest:
// the rest must not be lost under it.
func TestFlushBehindAPartialWrite(t *testing.T) {
	t.Parallel()
	p := &peer{t: &Transport{}}
	p.ordinary.init(p, purposeMessages, 1<<20)
	o := &p.ordinary
	o.hasWriter.Store(true)
	var wire bytes.Buffer
	room := 10
	s := &sender{out: o, conn: new(conn), live: newLiveness(&Config{PingInterval: time.Hour, StallTimeout: time.Hour, IdleTimeout: time.Hour}, time.Now())}
	s.packer.piece = 256 << 10
	s.try = func(b []byte) (int, error) {
		n := min(room, len(b))
		wire.Write(b[:n])
		room -= n
		return n, nil
	}
	o.sender, o.asleep = s, true // the connection stands, and the writer waits
	send := func(c byte) {
		o.mu.Lock()
		o.queue.push(Message{Group: id.Group{}, From: 1, To: 2, Payload: bytes.Repeat([]byte{c}, 100)})
		o.mu.Unlock()
		o.flush()
	}
	send('a')
	if len(s.rest) == 0 {
		t.Fatal("all of it was taken")
	}
	room = 1 << 20
	send('b')
	wire.Write(s.rest) // as the writer does when it comes
	f, err := (&frameReader{r: bufio.NewReader(&wire), max: 1 << 20}).next()
	if err != nil {
		t.Fatal(err)
	}
	got, err := decodeMessages(f.body, nil)
	if err != nil || len(got) != 1 || got[0].Payload[0] != 'a' {
		t.Errorf("%d messages, %v", len(got), err)
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.queue.bytes == 0 {
		t.Error("the second message does not wait for the writer")
	}
}
