package copycatbolt

import (
	"strings"
	"sync/atomic"
)

// moveWatcher notices calls of MoveBucket. That moves a bucket as it was when the transaction began, and so would lose
// the writes of earlier changes in the same transaction. bbolt reports the call only to its logger.
type moveWatcher struct{ moved atomic.Bool }

func (w *moveWatcher) Debugf(format string, _ ...any) {
	if strings.HasPrefix(format, "Moving bucket") {
		w.moved.Store(true)
	}
}

// The rest of bolt.Logger. bbolt also returns each error that it logs.
func (*moveWatcher) Debug(...any)            {}
func (*moveWatcher) Info(...any)             {}
func (*moveWatcher) Infof(string, ...any)    {}
func (*moveWatcher) Warning(...any)          {}
func (*moveWatcher) Warningf(string, ...any) {}
func (*moveWatcher) Error(...any)            {}
func (*moveWatcher) Errorf(string, ...any)   {}
func (*moveWatcher) Fatal(...any)            {}
func (*moveWatcher) Fatalf(string, ...any)   {}
func (*moveWatcher) Panic(...any)            {}
func (*moveWatcher) Panicf(string, ...any)   {}
