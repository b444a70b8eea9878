package control

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/control/nodestatus"
	"github.com/copycat-replication/copycat/internal/fault"
	"github.com/copycat-replication/copycat/internal/node/rpc"
	"github.com/copycat-replication/copycat/internal/sys/pace"
	"github.com/copycat-replication/copycat/internal/transport"
)

// servicePrefix keeps the nodes' own calls apart from those of programs.
const servicePrefix = "copycat.control"

// deliveryAttempts, a pollInterval apart, outlast the transport's pause between two dials.
const deliveryAttempts = 30

// startAttempts of them tell a node that is starting from one that lacks a service, or that keeps rejecting this one.
// A node that has restarted ends the transport's pause when it connects.
const startAttempts = 3

// step is the part of an operation that has to run on a particular node.
type step[Request, Answer any] func(ctx context.Context, on id.Node, req Request) (Answer, error)

// newStep offers f to the other nodes under a name. The step's error is fault.ErrNotDelivered if f has not run.
func newStep[Request, Answer any](n *Node, name string, f func(context.Context, Request) (Answer, error)) step[Request, Answer] {
	return newStepWithin(n, name, deliveryAttempts, f)
}

// newStepWithin is newStep with a limit on the attempts to deliver a request.
func newStepWithin[Request, Answer any](n *Node, name string, attempts int, f func(context.Context, Request) (Answer, error)) step[Request, Answer] {
	here := bounded(n, f)
	serve := func(ctx context.Context, request []byte) ([]byte, error) {
		var req Request
		if err := json.Unmarshal(request, &req); err != nil {
			return nil, err
		}
		if transport.ArrivedPlain(ctx) {
			return json.Marshal(outcome[Answer]{Error: rpc.ErrPlain.Error()})
		}
		answer, err := here(ctx, req)
		return json.Marshal(outcome[Answer]{answer, nodestatus.Text(err)})
	}
	// It fails only for a name that is taken, and no program has run yet.
	_, _ = n.Services.Register(servicePrefix+name, serve)
	return func(ctx context.Context, on id.Node, req Request) (Answer, error) {
		if on == n.Peers.Self {
			return here(ctx, req)
		}
		var out outcome[Answer]
		data, err := json.Marshal(req)
		if err == nil {
			data, err = deliver(ctx, n, on, servicePrefix+name, data, attempts)
		}
		if err == nil {
			err = json.Unmarshal(data, &out)
		}
		if out.Error != "" {
			err = errors.New(out.Error)
		}
		return out.Answer, err
	}
}

// outcome carries a step's error in its own words.
type outcome[Answer any] struct {
	Answer Answer `json:"answer"`
	Error  string `json:"error,omitempty"`
}

// deliver repeats a call that was not sent to a live node, which may just have restarted.
func deliver(ctx context.Context, n *Node, to id.Node, service string, request []byte, attempts int) ([]byte, error) {
	for attempt := 1; ; attempt++ {
		if peer, known := n.Peers.Gossip().Node(to); !known || !peer.Alive {
			return nil, fmt.Errorf("%w: node %s is down or unknown", fault.ErrNotDelivered, to)
		}
		answer, err := rpc.Call(ctx, n.Transport.Secured(), to.String(), service, request, n.Explain)
		// A node registers its services just after it has started, and the last release lacks the newest ones.
		if errors.Is(err, rpc.ErrNoService) && attempt >= startAttempts {
			return nil, fault.Also(fmt.Errorf("%w: node %s runs a version without this command: upgrade it", fault.ErrNotDelivered, to), rpc.ErrNoService)
		}
		if !errors.Is(err, fault.ErrNotDelivered) || attempt == attempts || pace.Sleep(ctx, pollInterval) != nil {
			return answer, err
		}
	}
}
