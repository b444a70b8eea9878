package whole

import (
	"bytes"
	"context"
	"errors"
	"sync"
	"sync/atomic"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/internal/testing/history"
	"github.com/copycat-replication/copycat/internal/testing/virtual"
)

// channelKind is a way to use channels.
type channelKind string

const (
	plainReader  channelKind = "reader"       // SubscribeToDataStructure
	stubWriter   channelKind = "stub"         // the same, but it ignores the changes and its provider returns a constant
	handleReader channelKind = "handle"       // SubscribeToDataStructureWith
	queuedReader channelKind = "worker queue" // the same, but a worker applies and confirms the changes
	nilWriter    channelKind = "nil provider" // the same, without a copy
)

func (k channelKind) hasCopy() bool { return k != stubWriter && k != nilWriter }

// channels is a subscription of the channel API. Its goroutine is the only sender, so that it can close the channel.
type channels struct {
	*history.Journal
	of   *journals
	kind channelKind

	proposals chan<- []byte
	commits   <-chan []byte
	errs      <-chan error
	snapshot  copycat.SnapshotConsumer
	handle    *copycat.Channels // nil for SubscribeToDataStructure

	send        chan int // so many changes
	closing     chan struct{}
	done        chan struct{}
	returned    atomic.Bool // an own change has come back since the last check
	running     atomic.Bool // an own change has ever come back
	unconfirmed atomic.Int64
}

// subscribeChannels draws one of the kinds for each subscription.
func (js *journals) subscribeChannels(c *client, kinds []channelKind) func(context.Context) (*channels, error) {
	return func(ctx context.Context) (*channels, error) {
		j, err := js.open(c)
		if err != nil {
			return nil, err
		}
		name := j.Subscriber().String()
		s := &channels{
			Journal: j, of: js, kind: virtual.Pick(c.rand("kind "+name), kinds...),
			send: make(chan int), closing: make(chan struct{}), done: make(chan struct{}),
		}
		c.logf("%s subscribes as %s: %s", c.name, name, s.kind)
		if err := s.subscribe(ctx, c); err != nil {
			j.Close(history.Abandoned)
			return nil, err
		}
		readerCtx, endPauses := context.WithCancel(c.ctx)
		go func() {
			defer endPauses()
			s.produce(c.client(c.ctx, c.p, name))
		}()
		go func() {
			defer close(s.done)
			var reading sync.WaitGroup
			reading.Go(func() { s.readErrors(c) })
			s.readCommits(c.client(readerCtx, c.p, name+" reader"))
			reading.Wait()
			j.Close(history.Abandoned)
		}()
		return s, nil
	}
}

func (s *channels) subscribe(ctx context.Context, c *client) (err error) {
	var provider copycat.SnapshotProvider
	switch s.kind {
	case plainReader:
		provider = s.Provide
	case stubWriter:
		constant := virtual.Pick(c.rand("stub "+s.Subscriber().String()), nil, emptyJournal())
		provider = func() ([]byte, error) { return bytes.Clone(constant), nil }
	case handleReader, queuedReader:
		provider = func() ([]byte, error) {
			s.expectConfirmed(c, "the provider runs")
			return s.Provide()
		}
	case nilWriter:
	}
	if s.kind == plainReader || s.kind == stubWriter {
		s.proposals, s.commits, s.errs, s.snapshot, err = c.node().SubscribeToDataStructure(s.of.id, provider)
		return err
	}
	if s.handle, err = copycat.SubscribeToDataStructureWith(ctx, c.node(), s.of.id, provider); err == nil {
		s.proposals, s.commits, s.errs, s.snapshot = s.handle.Proposals(), s.handle.Commits(), s.handle.Errors(), s.handle.Snapshot
	}
	return err
}

func emptyJournal() []byte { return new(history.State).Snapshot() }

func (s *channels) produce(c *client) {
	defer close(s.proposals)
	for {
		select {
		case n := <-s.send:
			for range n {
				id, change := nextChange(c, s.Journal)
				select {
				case s.proposals <- change:
				case <-s.closing:
					s.Withdraw(id)
					return
				}
			}
		case <-s.closing:
			return
		}
	}
}

func (s *channels) readErrors(c *client) {
	for err := range s.errs {
		if p, refused := errors.AsType[*copycat.ProposalError](err); refused {
			_ = s.Report(p.Proposal, fateOf(p), p.Error())
		}
		if is(err, copycat.ErrSurplusApplied) {
			c.violated("impossible error", "%v", err)
		}
		c.logf("%s: %v", c.name, err)
		c.handle.last.Store(&err)
	}
}

func (s *channels) Done() <-chan struct{} { return s.done }

func (s *channels) Close(ctx context.Context) error {
	close(s.closing)
	select {
	case <-s.done:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// tell has the sender propose n changes. When it returns true, the sender has sent all earlier ones.
func (s *channels) tell(c *client, n int) bool {
	select {
	case s.send <- n:
		return true
	case <-c.ctx.Done():
	case <-s.done:
	}
	return false
}

func writeChannels(c *client, s *channels) {
	if s.returned.Swap(false) {
		c.progress()
	}
	switch {
	case s.kind.hasCopy() && !c.calm.Load() && s.Open() >= maxPending:
	case s.handle == nil || c.r.IntN(2) == 0:
		s.tell(c, 1+c.r.IntN(3))
	case s.tell(c, 0):
		s.proposeAndWait(c)
	}
	if over(s) {
		c.handle.stopped.Store(true)
	}
}

// proposeAndWait checks that a successful Propose has reached this copy.
func (s *channels) proposeAndWait(c *client) {
	id, change := nextChange(c, s.Journal)
	err := c.do("propose", func(ctx context.Context) error { return s.handle.Propose(ctx, change) })
	if err != nil && !is(err, copycat.ErrNoResult) {
		_ = s.Report(change, fateOf(err), err.Error())
		return
	}
	s.of.acknowledged.add(id)
	if err != nil {
		return
	}
	c.progress()
	if s.kind.hasCopy() {
		expectHeld(c, s.Journal, []history.ID{id})
	}
}

// readChannels checks that a copy has, after a barrier, all that was acknowledged or read anywhere before it.
func readChannels(c *client, s *channels) {
	if s.handle == nil { // it has no barrier
		c.progress()
		return
	}
	floor, acknowledged := c.floor("channels"), s.of.acknowledged.all()
	if c.do("barrier", s.handle.ReadBarrier) == nil {
		length, _ := s.Len()
		reached(c, "channels", floor, length)
		expectHeld(c, s.Journal, acknowledged)
		c.progress()
	}
}

func expectHeld(c *client, j *history.Journal, acknowledged []history.ID) {
	for _, id := range acknowledged {
		if !j.Holds(id) {
			c.violated("missing change", "%s lacks %s, which was acknowledged", j.Subscriber(), id)
			return
		}
	}
}

// channelWorkload runs a subscriber with a copy in each process, and in some seeds another one that only writes.
func channelWorkload(w *world) (program, audit func(*client)) {
	js := newJournals(w, "channels")
	readers, writers := []channelKind{plainReader}, []channelKind{}
	if w.on["handles"] {
		readers, writers = append(readers, handleReader, queuedReader), append(writers, nilWriter)
	}
	if w.on["stubs"] {
		writers = append(writers, stubWriter, stubWriter)
	}
	program = func(c *client) {
		var writing sync.WaitGroup
		defer writing.Wait()
		if len(writers) > 0 {
			writer := c.client(c.ctx, c.p, "channels-writer")
			writing.Go(func() { use(writer, js.subscribeChannels(writer, writers), writeChannels) })
		}
		if onlyWrites := w.on["stubs"] && c.r.IntN(2) == 0; !onlyWrites {
			use(c, js.subscribeChannels(c, readers), writeChannels, readChannels)
		}
	}
	if !w.on["flood"] {
		return program, js.audit
	}
	end := js.startSteadySubscriber(w)
	return program, func(c *client) {
		end()
		js.audit(c)
	}
}
