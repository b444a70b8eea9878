package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/http"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/anishathalye/porcupine"

	"github.com/copycat-replication/copycat/examples/kvstore/internal/api"
)

const historyKeys = 24

// request is an operation on one key. Its id is the Idempotency-Key and the value of a put.
type request struct {
	method  string
	key, id int
	ifMatch uint64 // 0: unconditional
}

type response struct {
	Status   int
	Outcome  string
	Value    int
	Revision uint64
	Existed  bool
}

// register is the state of one key. A deleted key has value 0 and keeps its last revision.
type register struct {
	value    int
	revision uint64
}

func (s register) step(in request, out response) (bool, register) {
	switch exists := s.value != 0; {
	case in.method == "GET" && exists:
		return out.Status == 200 && s == register{out.Value, out.Revision}, s
	case in.method == "GET":
		return out.Status == 404, s
	case in.ifMatch != 0 && (!exists || in.ifMatch != s.revision):
		return out.Status == 412, s
	case in.method == "DELETE":
		return out.Status == 200 && out.Existed == exists, register{0, s.revision}
	default:
		return out.Status == 200 && out.Existed == exists && out.Revision > s.revision, register{in.id, out.Revision}
	}
}

var registerModel = porcupine.Model{
	Init: func() any { return register{} },
	Step: func(s, in, out any) (bool, any) { return s.(register).step(in.(request), out.(response)) },
}

func TestModelRejectsAStaleRead(t *testing.T) {
	for read, want := range map[int]bool{1: false, 2: true} {
		if got := porcupine.CheckOperations(registerModel, []porcupine.Operation{
			{Call: 0, Return: 1, Input: request{method: "PUT", id: 1}, Output: response{Status: 200, Revision: 1}},
			{Call: 2, Return: 3, Input: request{method: "PUT", id: 2}, Output: response{Status: 200, Revision: 2, Existed: true}},
			{Call: 4, Return: 5, Input: request{method: "GET"}, Output: response{Status: 200, Value: read, Revision: uint64(read)}},
		}); got != want {
			t.Errorf("read of value %d: linearizable = %v", read, got)
		}
	}
}

// history records what HTTP clients observe.
type history struct {
	urls  []string
	web   http.Client
	began time.Time

	mu                         sync.Mutex
	keys                       [historyKeys][]porcupine.Operation
	ids, done, retried, unmade int
}

// work sends random requests to one server until stop ends.
func (h *history) work(ctx, stop context.Context, server int, methods ...string) error {
	var seen [historyKeys]uint64
	for pace := time.Tick(10 * time.Millisecond); stop.Err() == nil; <-pace {
		in := request{method: methods[rand.N(len(methods))], key: rand.N(historyKeys)}
		if in.method != "GET" && rand.N(3) == 0 {
			in.ifMatch = seen[in.key]
		}
		out, err := h.perform(ctx, server, in)
		if err != nil {
			return err
		}
		seen[in.key] = out.Revision
	}
	return nil
}

// perform repeats a write on other servers until its outcome is known. It leaves out a write that
// the first server reports as not applied, so the check fails if that write ever shows.
func (h *history) perform(ctx context.Context, server int, in request) (response, error) {
	h.mu.Lock()
	h.ids++
	in.id = h.ids
	h.mu.Unlock()
	call, retried := time.Since(h.began), 0
	out, err := h.send(ctx, server, in)
	if in.method != "GET" && out.Outcome != api.NotApplied {
		for ; (err != nil || out.Status == 503) && ctx.Err() == nil; retried = 1 {
			out, err = h.send(ctx, rand.N(len(h.urls)), in)
		}
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	if err == nil && out.Status != 503 {
		h.done, h.retried = h.done+1, h.retried+retried
		h.keys[in.key] = append(h.keys[in.key], porcupine.Operation{Input: in, Output: out, Call: int64(call), Return: int64(time.Since(h.began))})
	} else if in.method != "GET" {
		h.unmade++
	}
	return out, ctx.Err()
}

func (h *history) send(ctx context.Context, server int, in request) (response, error) {
	id := strconv.Itoa(in.id)
	r, err := http.NewRequestWithContext(ctx, in.method, fmt.Sprint(h.urls[server], "/v1/keys/k", in.key), strings.NewReader(id))
	if err != nil {
		return response{}, err
	}
	r.GetBody = nil // net/http must not repeat a request unseen
	if r.Header.Set("Idempotency-Key", id); in.ifMatch != 0 {
		r.Header.Set("If-Match", fmt.Sprintf(`"%d"`, in.ifMatch))
	}
	answer, err := h.web.Do(r)
	if err != nil {
		return response{}, err
	}
	out := response{Status: answer.StatusCode}
	err = errors.Join(json.NewDecoder(answer.Body).Decode(&out), answer.Body.Close())
	return out, err
}

func (h *history) completed() int {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.done
}
