package transport

import (
	"log/slog"
	"sync"
	"time"
)

const (
	warnEvery = time.Minute
	// maxWarnings bounds the warnings of such a time, whatever they are about:
	// who and from where is in a stranger's hands.
	maxWarnings = 100
	warningKeys = 1024 // bound of what is remembered
)

// warnings keeps the log from filling up: of each key it logs one warning a
// minute, and no more than maxWarnings of all.
type warnings struct {
	log *slog.Logger

	mu      sync.Mutex
	last    map[string]time.Time
	began   time.Time // of the minute that count counts
	count   int
	leftOut int // warnings that found no room, since one last did
}

func (w *warnings) warn(key, text string, args ...any) {
	due, leftOut := w.due(key, time.Now())
	if !due {
		return
	}
	if leftOut > 0 {
		args = append(args, "warnings_left_out", leftOut)
	}
	w.log.Warn(text, args...)
}

// due reports whether a warning is to be logged, and how many about other things
// were left out before it.
func (w *warnings) due(key string, now time.Time) (due bool, leftOut int) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if at, ok := w.last[key]; ok && now.Sub(at) < warnEvery {
		return false, 0
	}
	if now.Sub(w.began) >= warnEvery {
		w.began, w.count = now, 0
	}
	if w.count++; w.count > maxWarnings {
		w.leftOut++
		return false, 0
	}
	if w.last == nil || len(w.last) >= warningKeys {
		kept := make(map[string]time.Time)
		for k, at := range w.last {
			if now.Sub(at) < warnEvery && len(kept) < warningKeys/2 {
				kept[k] = at
			}
		}
		w.last = kept
	}
	w.last[key] = now
	leftOut, w.leftOut = w.leftOut, 0
	return true, leftOut
}
