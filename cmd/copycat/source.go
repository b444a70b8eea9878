package main

import (
	"context"
	"errors"
	"slices"

	"github.com/copycat-replication/copycat/internal/control/inquiry"
	"github.com/copycat-replication/copycat/internal/control/mirror"
	"github.com/copycat-replication/copycat/structures"
	"github.com/copycat-replication/copycat/structures/election"
	"github.com/copycat-replication/copycat/structures/eventlog"
	"github.com/copycat-replication/copycat/structures/group"
	"github.com/copycat-replication/copycat/structures/kv"
	"github.com/copycat-replication/copycat/structures/lock"
	"github.com/copycat-replication/copycat/structures/queue"
	"github.com/copycat-replication/copycat/structures/sharded"
	"github.com/copycat-replication/copycat/structures/value"
)

// The kinds of structures that data commands work on.
const (
	kindMap, kindSharded                = "kv", "sharded"
	kindLock, kindLockSet, kindElection = "lock", "lock set", "election"
	kindQueue, kindLog                  = "queue", "eventlog"
	kindValue, kindCounter, kindGroup   = "value", "counter", "group"
)

// readyMadeKinds are those that openCopy knows.
var readyMadeKinds = []string{kindMap, kindSharded, kindLock, kindLockSet, kindElection, kindQueue, kindLog, kindValue, kindCounter, kindGroup}

type handle interface{ Close(context.Context) error }

func openCopy(ctx context.Context, node *mirror.Node, kind string) (handle, error) {
	switch kind {
	case kindSharded:
		return sharded.Open[string](ctx, node, node.Name)
	case kindLock:
		return lock.Open(ctx, node, node.Name)
	case kindLockSet:
		return lock.OpenSet(ctx, node, node.Name)
	case kindElection:
		return election.Open[string](ctx, node, node.Name)
	case kindQueue:
		return queue.Open[string](ctx, node, node.Name)
	case kindLog:
		return eventlog.Open[string](ctx, node, node.Name)
	case kindValue:
		return value.Open[string](ctx, node, node.Name)
	case kindCounter:
		return value.OpenCounter(ctx, node, node.Name)
	case kindGroup:
		return group.Open[string](ctx, node, node.Name)
	}
	return kv.Open[string](ctx, node, node.Name)
}

// source answers a data command's requests: a subscriber, or else a copy of the structure in this process.
type source struct {
	t      *task
	kind   string
	client *inquiry.Client
	copy   *mirror.Node // nil while a subscriber answers
}

// open returns the source for a structure that must have one of the kinds.
func (t *task) open(ctx context.Context, kinds ...string) (s *source, err error) {
	s = &source{t: t}
	if s.client, s.kind, err = t.locate(ctx); err != nil || slices.Contains(kinds, s.kind) {
		return s, err
	}
	if s.kind = kinds[0]; slices.Contains(kinds, t.structure.Kind) {
		s.kind = t.structure.Kind
	}
	err = s.load(ctx)
	if wrong, ok := errors.AsType[*structures.KindError](err); ok && slices.Contains(kinds, wrong.Have) {
		s.kind = wrong.Have
		err = s.load(ctx)
	}
	return s, err
}

// ask passes on the results of a command's only request.
func (t *task) ask(ctx context.Context, req inquiry.Request, yield func(inquiry.Row) error, kinds ...string) error {
	s, err := t.open(ctx, kinds...)
	if err != nil {
		return err
	}
	return s.ask(ctx, req, yield)
}

func (s *source) load(ctx context.Context) error {
	t := s.t
	node := &mirror.Node{Dir: t.dir, Name: t.name, ID: t.structure.ID, Timeout: t.timeout, Keyring: t.keyring, Freeing: t.freeing, Raise: t.raising}
	err := t.loadCopy(ctx, node, s.kind)
	if err == nil {
		s.copy = node
	}
	return err
}

// loadCopy opens the structure in this process, until the command ends.
func (t *task) loadCopy(ctx context.Context, node *mirror.Node, kind string) error {
	h, err := openCopy(ctx, node, kind)
	if err == nil {
		t.copy = h
	}
	return err
}

// closeCopy ends the copy. It has nothing to settle, but it may store a snapshot.
func (t *task) closeCopy(ctx context.Context) {
	if t.copy != nil {
		_ = t.copy.Close(context.WithoutCancel(ctx))
		t.copy = nil
	}
}

// step is an inquiry.Answerer.
func (s *source) step(ctx context.Context, req inquiry.Request, yield func(inquiry.Row) error) (cursor string, err error) {
	if s.copy == nil {
		if cursor, err = s.client.Answer(ctx, req, yield); !errors.Is(err, inquiry.ErrUnanswered) {
			return cursor, err
		}
		if err := s.load(ctx); err != nil {
			return "", err
		}
	}
	if req.Writes() || req.Op == inquiry.Get || req.Op == inquiry.GetAt { // the others also wait for the reader of their output
		var cancel context.CancelFunc
		ctx, cancel = s.t.step(ctx)
		defer cancel()
	}
	return s.copy.Answer(ctx, req, yield)
}

// ask passes on all results of a request.
func (s *source) ask(ctx context.Context, req inquiry.Request, yield func(inquiry.Row) error) (err error) {
	for {
		if req.Cursor, err = s.step(ctx, req, yield); err != nil || req.Cursor == "" {
			return err
		}
	}
}
