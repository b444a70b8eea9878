package procrig

import (
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/copycat-replication/copycat"
)

// Kind is a way to subscribe.
type Kind string

// The kinds of subscriptions.
const (
	Alternating Kind = ""             // a node's subscriptions are state machines and Plain in turn
	Plain       Kind = "plain"        // SubscribeToDataStructure
	Stub        Kind = "stub"         // the same, but it ignores the changes and its provider returns nothing
	Handle      Kind = "handle"       // SubscribeToDataStructureWith
	WorkerQueue Kind = "worker queue" // the same, but a worker applies and confirms the changes
	NilProvider Kind = "nil provider" // the same, without a copy
)

func (k Kind) hasCopy() bool { return k != Stub && k != NilProvider }

func (k Kind) hasHandle() bool { return k == Handle || k == WorkerQueue || k == NilProvider }

func (s *subscriber) provider() copycat.SnapshotProvider {
	switch s.kind {
	case Stub:
		return func() ([]byte, error) { return nil, nil }
	case NilProvider:
		return nil
	default:
		return s.journal.Provide
	}
}

func (s *subscriber) subscribeChannels(node copycat.CopyCat, text string) (err error) {
	if !s.kind.hasHandle() {
		s.confirm = func() {}
		s.propose, s.commits, s.errs, s.consume, err = node.SubscribeToDataStructureWithStringID(text, s.provider())
		return err
	}
	id, err := copycat.ParseID(text)
	if err != nil {
		return err
	}
	ch, err := copycat.SubscribeToDataStructureWith(s.halted, node, id, s.provider())
	if err != nil {
		return err
	}
	s.propose, s.commits, s.errs, s.consume, s.confirm = ch.Proposals(), ch.Commits(), ch.Errors(), ch.Snapshot, ch.Applied
	return nil
}

// serve applies what comes, as the documentation tells a user to.
func (s *subscriber) serve() {
	defer close(s.done)
	queue := make(chan []byte, 64)
	var workers sync.WaitGroup
	defer workers.Wait()
	defer close(queue)
	workers.Go(func() {
		for change := range queue {
			s.apply(change)
		}
	})
	for commits, errs := s.commits, s.errs; commits != nil || errs != nil; {
		select {
		case change, ok := <-commits:
			switch {
			case !ok:
				commits = nil
			case s.kind == NilProvider:
				s.trouble("a delivery without a provider")
			case change == nil:
				if !s.reload() {
					commits = nil
				}
			case s.kind == WorkerQueue:
				queue <- change
			default:
				s.apply(change)
			}
		case err, ok := <-errs:
			if !ok {
				errs = nil
				continue
			}
			s.report(err)
		}
	}
}

func (s *subscriber) apply(change []byte) {
	defer s.confirm()
	for s.paused.Load() && s.halted.Err() == nil {
		time.Sleep(10 * time.Millisecond)
	}
	if !s.kind.hasCopy() {
		return
	}
	if _, err := s.journal.Deliver(change, 0); err != nil {
		s.trouble(fmt.Sprintf("delivered: %v", err))
	}
}

func (s *subscriber) reload() bool {
	defer s.confirm()
	data, err := s.consume()
	switch {
	case errors.Is(err, copycat.ErrClosed):
		return false // shut down before the load
	case err != nil:
		s.trouble(fmt.Sprintf("load: %v", err))
	case s.kind.hasCopy():
		s.loaded(data)
	}
	return true
}
