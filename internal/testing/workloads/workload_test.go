//go:build system

package workloads

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/internal/testing/procrig"
)

// operationTimeout outlasts every fault. That keeps unknown outcomes rare, which porcupine needs.
const operationTimeout = time.Minute

// workload is the part of a test that runs in the nodes. Each client has its own handle H.
// Operations Q and their answers A travel as JSON.
type workload[H, Q, A any] struct {
	// name is also the structure's name.
	name string
	open func(ctx context.Context, cc copycat.CopyCat, name string) (H, error)
	// do reports expected failures, such as a missing key, in its answer. An error fails the test,
	// unless it says that the outcome is unknown.
	do func(ctx context.Context, handle H, q Q) (A, error)
}

type outcome int

const (
	unknown    outcome = iota // may take effect, at any later time
	succeeded                 // the answer is valid
	unexpected                // fails the test
)

func outcomeOf(err error) outcome {
	switch {
	case err == nil:
		return succeeded
	case errors.Is(err, context.DeadlineExceeded):
		return unexpected
	case errors.Is(err, copycat.ErrOutcomeUnknown):
		return unknown
	}
	return unexpected
}

// request opens the client's handle if Operation is nil.
type request[Q any] struct {
	Client    int
	Operation *Q
}

type response[A any] struct {
	Answer  A
	Outcome outcome
	Error   string
}

func (w workload[H, Q, A]) service() procrig.Service {
	var mu sync.Mutex
	handles := make(map[int]H)
	return procrig.NewService(w.name, func(cc copycat.CopyCat, r request[Q]) (out response[A]) {
		ctx, cancel := context.WithTimeout(context.Background(), operationTimeout)
		defer cancel()
		mu.Lock()
		handle := handles[r.Client]
		mu.Unlock()
		var err error
		if r.Operation != nil {
			out.Answer, err = w.do(ctx, handle, *r.Operation)
		} else {
			handle, err = w.open(ctx, cc, w.name)
			mu.Lock()
			handles[r.Client] = handle
			mu.Unlock()
		}
		if out.Outcome = outcomeOf(err); err != nil {
			out.Error = err.Error()
		}
		return out
	})
}
