package rpc

import (
	"context"
	"encoding/json"
	"iter"
	"sync"
	"time"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/transport"
)

// Ping returns nil if a node answers an RPC, and otherwise the transport's error.
func Ping(ctx context.Context, t *transport.Transport, node id.Node) error {
	_, err := t.Call(ctx, node, MethodPing, nil)
	return err
}

// CallJSON calls a method whose request and answer are JSON. After an error, the answer is zero.
func CallJSON[Answer, Request any](ctx context.Context, t Caller, to id.Node, method uint16, request Request) (Answer, error) {
	var answer, none Answer
	data, err := json.Marshal(request)
	if err != nil {
		return none, err
	}
	if data, err = t.Call(ctx, to, method, data); err != nil {
		return none, err
	}
	if err := json.Unmarshal(data, &answer); err != nil {
		return none, err
	}
	return answer, nil
}

// Bounds limit a fan-out. Zero means no limit.
type Bounds struct {
	Timeout  time.Duration // of each call
	Parallel int           // calls in flight
}

// Ask calls ask concurrently for each node, and yields the node's index and its answer as these arrive.
// Leaving the loop cancels the calls in flight, waits for them, and starts no others.
func Ask[Node, Answer any](ctx context.Context, b Bounds, nodes []Node, ask func(context.Context, Node) Answer) iter.Seq2[int, Answer] {
	return func(yield func(int, Answer) bool) {
		var calls sync.WaitGroup
		defer calls.Wait()
		ctx, cancel := context.WithCancel(ctx)
		defer cancel()
		answers, done := make([]Answer, len(nodes)), make(chan int, len(nodes))
		call := func(ctx context.Context, i int) {
			if b.Timeout > 0 {
				var stop context.CancelFunc
				ctx, stop = context.WithTimeout(ctx, b.Timeout)
				defer stop()
			}
			answers[i] = ask(ctx, nodes[i])
			done <- i
		}
		for started, answered := 0, 0; answered < len(nodes); answered++ {
			for ; started < len(nodes) && (b.Parallel == 0 || started-answered < b.Parallel); started++ {
				i := started
				calls.Go(func() { call(ctx, i) })
			}
			if i := <-done; !yield(i, answers[i]) {
				return
			}
		}
	}
}

// AskAll is Ask for all nodes at once. It returns the answers in the order of the nodes.
func AskAll[Node, Answer any](ctx context.Context, timeout time.Duration, nodes []Node, ask func(context.Context, Node) Answer) []Answer {
	answers := make([]Answer, len(nodes))
	for i, answer := range Ask(ctx, Bounds{Timeout: timeout}, nodes, ask) {
		answers[i] = answer
	}
	return answers
}
