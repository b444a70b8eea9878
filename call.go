package copycat

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"

	"github.com/copycat-replication/copycat/catalog"
	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/fault"
	"github.com/copycat-replication/copycat/transport"
)

const (
	// methodService carries a service name, preceded by its length as a uvarint, and the request. The answer
	// starts with one of the bytes below. The first release answers with another byte.
	methodService = catalog.MaxMethod + 32

	serviceAnswered byte = 1
	serviceBusy     byte = 2
	serviceUnknown  byte = 3

	// maxServiceCalls bounds a node's running handlers, so that they cannot starve CopyCat's own RPCs.
	maxServiceCalls = 2048
)

// CallHandler answers a [Call]. It runs concurrently, owns request, and must return when ctx ends. The caller
// receives only the text of an error or a panic.
type CallHandler func(ctx context.Context, request []byte) ([]byte, error)

// HandleCalls serves the named service on this node until stop is called. stop does not wait for running
// handlers. The errors are ErrConfig for a nil handler or a name in use, and errors.ErrUnsupported if cc
// did not come from NewCopyCat.
func HandleCalls(cc CopyCat, service string, handler CallHandler) (stop func(), err error) {
	n, err := nodeOf(cc)
	if err != nil {
		return nil, fmt.Errorf("handle service %q: %w", service, err)
	}
	return n.services.register(service, handler)
}

// Call sends a request to a service on the node with that ID, and waits for the answer. It uses the cluster's
// connections, with their authentication and encryption, and never retries. The handler has not run if the
// error matches ErrNotDelivered. After any other error it may have.
func Call(ctx context.Context, cc CopyCat, nodeID, service string, request []byte) ([]byte, error) {
	undelivered := func(cause error) error {
		return fmt.Errorf("service %q on node %s: %w: %w", service, nodeID, ErrNotDelivered, cause)
	}
	n, err := nodeOf(cc)
	if err != nil {
		return nil, undelivered(err)
	}
	to, err := id.ParseNode(nodeID)
	if err != nil {
		return nil, undelivered(err)
	}
	if n.ctx.Err() != nil {
		return nil, undelivered(ErrClosed)
	}
	message := binary.AppendUvarint(make([]byte, 0, binary.MaxVarintLen32+len(service)+len(request)), uint64(len(service)))
	answer, err := n.transport.Call(ctx, to, methodService, append(append(message, service...), request...))
	switch {
	case errors.Is(err, transport.ErrNotSent), errors.Is(err, transport.ErrBusy):
		return nil, undelivered(err)
	case err != nil:
		return nil, fmt.Errorf("service %q: %w", service, n.explain(err))
	case len(answer) > 0 && answer[0] == serviceAnswered:
		return answer[1:], nil
	case len(answer) > 0 && answer[0] == serviceBusy:
		return nil, undelivered(transport.ErrBusy)
	}
	return nil, undelivered(errors.New("no such service"))
}

// services holds a node's call handlers.
type services struct {
	running atomic.Int64

	mu       sync.RWMutex
	handlers map[string]CallHandler
}

func (s *services) register(name string, handler CallHandler) (stop func(), err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	switch {
	case handler == nil:
		return nil, fault.Config("service %q has a nil handler", name)
	case s.handlers[name] != nil:
		return nil, fault.Config("service %q is already registered on this node", name)
	case s.handlers == nil:
		s.handlers = map[string]CallHandler{}
	}
	s.handlers[name] = handler
	return sync.OnceFunc(func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		delete(s.handlers, name)
	}), nil
}

func (s *services) serve(ctx context.Context, message []byte) (answer []byte, err error) {
	length, start := binary.Uvarint(message)
	if start <= 0 || length > uint64(len(message)-start) {
		return nil, transport.ErrMalformed
	}
	message = message[start:]
	s.mu.RLock()
	handler := s.handlers[string(message[:length])]
	s.mu.RUnlock()
	if handler == nil {
		return []byte{serviceUnknown}, nil
	}
	defer s.running.Add(-1)
	if s.running.Add(1) > maxServiceCalls {
		return []byte{serviceBusy}, nil
	}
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
