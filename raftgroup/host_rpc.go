package raftgroup

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/pb/grouppb"
)

// The methods that a host answers. Numbers up to MaxMethod are the host's.
const (
	methodJoin  uint16 = 1 // a node asks a group for a replica of its own
	methodReady uint16 = 2 // the replica is there: make it a member
	methodPlace uint16 = 3 // a leader asks a node to get a replica
	// methodStanding is a replica's question to its group: am I still wanted?
	methodStanding uint16 = 8
	// methodHosting is a leader's question to a node: have you this replica?
	methodHosting uint16 = 9

	methodAlter  uint16 = 16 // change a structure's options
	methodDelete uint16 = 17 // end a structure
	methodLives  uint16 = 18 // which incarnation of a structure lives on a node

	methodEntries  uint16 = 24 // a replica that cannot read its log asks for committed entries
	methodRead     uint16 = 25 // a read barrier asks up to where the log is committed
	methodHealth   uint16 = 26 // a node asks a leader whether all voters are there, and how far
	methodWritable uint16 = 27 // and the voters' nodes whether their logs take entries

	MaxMethod uint16 = 31
)

// The codes of an answer.
const (
	codeOK uint32 = iota
	codeNotLeader
	codeUnknownGroup
	codeRefused
	codeFailed
	codeGone
	codeBusy

	codeInvalidOptions uint32 = 16
)

// protoMessage is what gogo/protobuf generates.
type protoMessage interface {
	Size() int
	MarshalToSizedBuffer([]byte) (int, error)
	Unmarshal([]byte) error
}

// HandleCall answers a call of another node's host, or of this one's.
func (h *Host) HandleCall(ctx context.Context, from id.Node, method uint16, request []byte) ([]byte, error) {
	ctx, cancel := h.tasks.Within(ctx, h.cfg.CallTimeout)
	defer cancel()
	var body protoMessage
	var err error
	switch method {
	case methodJoin:
		body, err = h.serveJoin(ctx, request)
	case methodReady:
		body, err = h.serveReady(ctx, request)
	case methodPlace:
		body, err = h.servePlace(from, request)
	case methodAlter:
		body, err = h.serveAlter(ctx, request)
	case methodDelete:
		body, err = h.serveDelete(ctx, request)
	case methodStanding:
		body, err = h.serveStanding(ctx, from, request)
	case methodHosting:
		body, err = h.serveHosting(request)
	case methodEntries:
		body, err = h.serveEntries(request)
	case methodLives:
		body, err = h.serveLives(request)
	case methodRead:
		body, err = h.serveRead(ctx, request)
	case methodHealth:
		body, err = h.serveHealth(ctx, request)
	case methodWritable:
		body, err = &grouppb.WritableResponse{}, h.writable(ctx)
	default:
		err = fmt.Errorf("%w: method %d", ErrNewerFormat, method)
	}
	answer := grouppb.Answer{}
	if err == nil {
		answer.Body = make([]byte, body.Size())
		_, err = body.MarshalToSizedBuffer(answer.Body)
	}
	if err != nil {
		answer = answerFor(err)
	}
	return answer.Marshal()
}

// notLeader is ErrNotLeader with a hint who is, in the term that the replica was in then.
type notLeader struct {
	leader id.Node
	term   uint64
}

func (e *notLeader) Error() string {
	return ErrNotLeader.Error() + "; " + e.leader.String() + " may be"
}
func (e *notLeader) Unwrap() error { return ErrNotLeader }

// answerFor puts an error into an answer: its text, and a code by which ask finds its kind.
func answerFor(err error) grouppb.Answer {
	a := grouppb.Answer{Code: codeFailed, Message: err.Error()}
	var nl *notLeader
	switch {
	case errors.As(err, &nl):
		a.Code = codeNotLeader
		if !nl.leader.IsZero() {
			a.Leader = nl.leader[:]
		}
	case errors.Is(err, ErrUnknownGroup):
		a.Code = codeUnknownGroup
	case errors.Is(err, errRefused):
		a.Code = codeRefused
	case errors.Is(err, errGone):
		a.Code = codeGone
	case errors.Is(err, ErrInvalidOptions):
		a.Code = codeInvalidOptions
	case errors.Is(err, ErrBusy):
		a.Code = codeBusy
	}
	return a
}

// remoteError is another host's error: its text, and its kind.
type remoteError struct {
	kind error
	text string
}

func (e *remoteError) Error() string { return e.text }
func (e *remoteError) Unwrap() error { return e.kind }

// errRefused says that asking the same again is in vain.
var errRefused = errors.New("refused")

// callError is the error of a call to which no answer has come, for whatever reason.
type callError struct{ error }

func (e callError) Unwrap() error { return e.error }

// ask calls a method of another host and opens the envelope of its answer.
func (h *Host) ask(ctx context.Context, node id.Node, method uint16, request, response protoMessage) error {
	return h.askWithin(ctx, h.cfg.CallTimeout, node, method, request, response)
}

// askWithin is ask with a time-out of one's own.
func (h *Host) askWithin(ctx context.Context, timeout time.Duration, node id.Node, method uint16, request, response protoMessage) error {
	body := make([]byte, request.Size())
	if _, err := request.MarshalToSizedBuffer(body); err != nil {
		return err
	}
	ctx, cancel := h.tasks.Within(ctx, timeout)
	defer cancel()
	data, err := h.net.Call(ctx, node, method, body)
	if err != nil {
		return callError{err}
	}
	var a grouppb.Answer
	if err := a.Unmarshal(data); err != nil {
		return fmt.Errorf("%w: answer: %w", errBadMessage, err)
	}
	switch a.Code {
	case codeOK:
		return response.Unmarshal(a.Body)
	case codeNotLeader:
		nl := &notLeader{}
		if leader, err := id.NodeFromBytes(a.Leader); err == nil {
			nl.leader = leader
		}
		return nl
	case codeUnknownGroup:
		return fmt.Errorf("%w: node %s: %s", ErrUnknownGroup, node, a.Message)
	case codeGone:
		return fmt.Errorf("%w: node %s: %s", errGone, node, a.Message)
	case codeInvalidOptions:
		return &remoteError{kind: ErrInvalidOptions, text: a.Message}
	case codeRefused:
		return fmt.Errorf("%w: node %s: %s", errRefused, node, a.Message)
	case codeBusy:
		return fmt.Errorf("%w: node %s: %s", ErrBusy, node, a.Message)
	}
	return fmt.Errorf("node %s: %s", node, a.Message)
}

// inStep runs f in a group's step and waits for what it gives to reply, then or in a
// later step. A panic of f is answered too.
func inStep[T any](ctx context.Context, g *Group, f func(reply func(T, error))) (T, error) {
	answer := newPromise[T]()
	if !g.call(func() {
		returned := false
		defer func() {
			if !returned {
				var zero T
				answer.resolve(zero, fmt.Errorf("group %s: %w: panic in a step", g.key, ErrGroupFailed))
			}
		}()
		f(answer.resolve)
		returned = true
	}) {
		var zero T
		return zero, fmt.Errorf("group %s: %w", g.key, ErrClosed)
	}
	return answer.await(ctx, g.host.tasks)
}

// requireLeader is nil at the leader.
func (g *Group) requireLeader() error {
	switch {
	case g.failure != nil:
		return g.failure
	case g.isLeader() && g.state.Deleted:
		return fmt.Errorf("group %s: %w: %w", g.key, errGone, ErrDeleted)
	case g.isLeader():
		return nil
	case g.state == nil || g.rn == nil:
		return fmt.Errorf("group %s: %w", g.key, &notLeader{})
	}
	return &notLeader{leader: g.state.Members[id.Replica(g.lead)], term: g.term()}
}

// named is a request that names a replica of this group; 0: none.
func (g *Group) named(r id.Replica) *grouppb.ReplicaRequest {
	return &grouppb.ReplicaRequest{
		Structure: g.key.Structure[:], Birth: g.key.Incarnation.Birth, Recovery: g.key.Incarnation.Recovery, Replica: uint64(r),
	}
}

// decode reads what another node has sent.
func decode(data []byte, m interface{ Unmarshal([]byte) error }) error {
	if err := m.Unmarshal(data); err != nil {
		return fmt.Errorf("%w: %w", errBadMessage, err)
	}
	return nil
}

// structureAsked reads a request into req, and which structure it is about.
func structureAsked(request []byte, req interface {
	protoMessage
	GetStructure() []byte
}) (id.Structure, error) {
	if err := decode(request, req); err != nil {
		return id.Structure{}, err
	}
	return id.StructureFromBytes(req.GetStructure())
}

// replicaAsked reads a request into req, and finds the replica here that it is for.
func (h *Host) replicaAsked(request []byte, req interface {
	protoMessage
	groupNamer
}) (*Group, error) {
	if err := decode(request, req); err != nil {
		return nil, err
	}
	key, err := groupKey(req)
	if err != nil {
		return nil, err
	}
	g := h.replica(key)
	if g == nil {
		return nil, fmt.Errorf("group %s: %w", key, ErrUnknownGroup)
	}
	return g, nil
}

// groupNamer is a message that names a group.
type groupNamer interface {
	GetStructure() []byte
	GetBirth() uint64
	GetRecovery() uint32
}

// groupKey tells which group a message names.
func groupKey(m groupNamer) (id.Group, error) {
	s, err := id.StructureFromBytes(m.GetStructure())
	if err != nil {
		return id.Group{}, fmt.Errorf("%w: %w", errBadMessage, err)
	}
	return id.Group{Structure: s, Incarnation: id.Incarnation{Birth: m.GetBirth(), Recovery: m.GetRecovery()}}, nil
}
