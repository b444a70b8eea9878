package rpc

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"sync"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/fault"
	"github.com/copycat-replication/copycat/internal/transport"
)

// The answer of MethodService starts with one of these bytes.
const (
	serviceAnswered byte = 1
	serviceBusy     byte = 2
	serviceUnknown  byte = 3
)

// MaxRunning bounds a node's running handlers, so that they cannot starve CopyCat's own RPCs.
const MaxRunning = 2048

// Handler is copycat.CallHandler.
type Handler func(ctx context.Context, request []byte) ([]byte, error)

// Caller is a transport, or its Secured.
type Caller interface {
	Call(ctx context.Context, to id.Node, method uint16, request []byte) ([]byte, error)
}

// ErrPlain refuses an operator's command that another node has forwarded without this node's key or TLS.
var ErrPlain = errors.New("commands are not accepted over a plain connection: run it on a node that has the cluster's credentials")

// ErrNoService is the answer of a node that runs, and has no handler of that name.
var ErrNoService = errors.New("no such service")

// Undelivered is the error of a call whose handler has not run.
func Undelivered(nodeID, service string, cause error) error {
	return fmt.Errorf("service %q on node %s: %w: %w", service, nodeID, fault.ErrNotDelivered, cause)
}

// Call implements copycat.Call. explain adds the node's state to an error after which the handler may have run.
func Call(ctx context.Context, t Caller, nodeID, service string, request []byte, explain func(error) error) ([]byte, error) {
	to, err := id.ParseNode(nodeID)
	if err != nil {
		return nil, Undelivered(nodeID, service, err)
	}
	message := binary.AppendUvarint(make([]byte, 0, binary.MaxVarintLen32+len(service)+len(request)), uint64(len(service)))
	answer, err := t.Call(ctx, to, MethodService, append(append(message, service...), request...))
	switch {
	case errors.Is(err, transport.ErrNotSent), errors.Is(err, transport.ErrBusy):
		return nil, Undelivered(nodeID, service, err)
	case err != nil:
		return nil, fmt.Errorf("service %q: %w", service, explain(err))
	case len(answer) > 0 && answer[0] == serviceAnswered:
		return answer[1:], nil
	case len(answer) > 0 && answer[0] == serviceBusy:
		return nil, Undelivered(nodeID, service, transport.ErrBusy)
	}
	return nil, Undelivered(nodeID, service, ErrNoService)
}

// Services holds a node's call handlers.
type Services struct {
	mu       sync.Mutex
	handlers map[string]Handler
	running  int
	called   bool          // a handler has run
	drained  chan struct{} // nil until Drain; closed when no handler runs any more
}

// Register implements copycat.HandleCalls.
func (s *Services) Register(name string, handler Handler) (stop func(), err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	switch {
	case handler == nil:
		return nil, fault.Config("service %q has a nil handler", name)
	case s.handlers[name] != nil:
		return nil, fault.Config("service %q is already registered on this node", name)
	case s.handlers == nil:
		s.handlers = map[string]Handler{}
	}
	s.handlers[name] = handler
	return sync.OnceFunc(func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		delete(s.handlers, name)
	}), nil
}

// Drain refuses all further calls, as if no service were registered. drained closes when the running handlers have
// returned. called reports whether any handler has ever run. Drain may be called once.
func (s *Services) Drain() (drained <-chan struct{}, called bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.drained = make(chan struct{}); s.running == 0 {
		close(s.drained)
	}
	return s.drained, s.called
}

// begin returns the handler to run, or else nil and the answer.
func (s *Services) begin(name []byte) (_ Handler, refusal byte) {
	s.mu.Lock()
	defer s.mu.Unlock()
	handler := s.handlers[string(name)]
	switch {
	case handler == nil || s.drained != nil:
		return nil, serviceUnknown
	case s.running >= MaxRunning:
		return nil, serviceBusy
	}
	s.running, s.called = s.running+1, true
	return handler, 0
}

func (s *Services) end() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.running--; s.running == 0 && s.drained != nil {
		close(s.drained)
	}
}

// Serve answers a call of MethodService.
func (s *Services) Serve(ctx context.Context, message []byte) (answer []byte, err error) {
	length, start := binary.Uvarint(message)
	if start <= 0 || length > uint64(len(message)-start) {
		return nil, transport.ErrMalformed
	}
	message = message[start:]
	handler, refusal := s.begin(message[:length])
	if handler == nil {
		return []byte{refusal}, nil
	}
	defer s.end()
	defer func() {
		if p := recover(); p != nil {
			err = fmt.Errorf("handler panicked: %v", p)
		}
	}()
	if answer, err = handler(ctx, message[length:]); err != nil {
		return nil, err
	}
	return append([]byte{serviceAnswered}, answer...), nil
}
