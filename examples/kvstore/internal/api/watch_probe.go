package api

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"
)

// probeShards ends this server's watches whenever it could not start a new one, so that their clients fail over.
// A sharded.Watcher by itself waits out a partition. probeShards returns when the server stops.
func (s *Server) probeShards() {
	for {
		select {
		case <-s.running.Done():
			return
		case <-time.After(Heartbeat):
		}
		watches := s.watches.list()
		if len(watches) == 0 {
			continue // idle shards stay quiesced
		}
		ctx, cancel := context.WithTimeout(s.running, max(s.limits.Timeout, Heartbeat))
		probe, err := s.store.Watch(ctx, "", "")
		cancel()
		if err == nil {
			probe.Close()
			continue
		}
		for _, end := range watches {
			end(fmt.Errorf("resume the watch on another server: %w", err))
		}
	}
}

// watchSet holds the function that ends each open watch.
type watchSet struct {
	mu   sync.Mutex
	ends map[context.Context]context.CancelCauseFunc
}

// add keeps end until ctx is done.
func (w *watchSet) add(ctx context.Context, end context.CancelCauseFunc) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.ends == nil {
		w.ends = map[context.Context]context.CancelCauseFunc{}
	}
	w.ends[ctx] = end
	context.AfterFunc(ctx, func() {
		w.mu.Lock()
		defer w.mu.Unlock()
		delete(w.ends, ctx)
	})
}

func (w *watchSet) list() []context.CancelCauseFunc {
	w.mu.Lock()
	defer w.mu.Unlock()
	return slices.Collect(maps.Values(w.ends))
}
