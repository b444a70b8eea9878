package copycatbolt

import (
	"bytes"
	"strings"
	"sync"
)

// calls is what a change has done that could make its effect depend on the other changes in its transaction.
type calls struct {
	// moved is set by MoveBucket. That moves a bucket as it was when the transaction began, and so would lose the writes of
	// earlier changes.
	moved bool
	// putKeys has the keys of the first maxLookups calls of Put, for an isolator.
	putKeys [][]byte
}

// watcher collects calls, which bbolt reports only to its logger.
type watcher struct {
	mu    sync.Mutex // bbolt also reports a call that it refuses in a read transaction
	calls calls
}

// take returns the calls since the previous take.
func (w *watcher) take() (c calls) {
	w.mu.Lock()
	defer w.mu.Unlock()
	c, w.calls = w.calls, calls{}
	return c
}

func (w *watcher) Debugf(format string, args ...any) {
	w.mu.Lock()
	defer w.mu.Unlock()
	switch {
	case strings.HasPrefix(format, "Moving bucket"):
		w.calls.moved = true
	case format == "Putting key %q" && len(w.calls.putKeys) < maxLookups:
		if key, ok := args[0].([]byte); ok {
			w.calls.putKeys = append(w.calls.putKeys, bytes.Clone(key))
		}
	}
}

// The rest of bolt.Logger. bbolt also returns each error that it logs.
func (*watcher) Debug(...any)            {}
func (*watcher) Info(...any)             {}
func (*watcher) Infof(string, ...any)    {}
func (*watcher) Warning(...any)          {}
func (*watcher) Warningf(string, ...any) {}
func (*watcher) Error(...any)            {}
func (*watcher) Errorf(string, ...any)   {}
func (*watcher) Fatal(...any)            {}
func (*watcher) Fatalf(string, ...any)   {}
func (*watcher) Panic(...any)            {}
func (*watcher) Panicf(string, ...any)   {}
