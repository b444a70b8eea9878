package roundtrip

import (
	"log/slog"
	"slices"
	"sync"
)

// NewMapWarnings logs once for each map that the restores of a subscription make. A program that rebuilds such a map
// when it is nil never finds it nil, and nothing else would show that. The zero value is ready.
type NewMapWarnings struct {
	mu     sync.Mutex
	log    *slog.Logger // nil until Subscribe has the subscription, which may restore before that
	fields []string
}

// Add notes that a restore has made a map.
func (w *NewMapWarnings) Add(field string) {
	w.mu.Lock()
	log, isNew := w.log, !slices.Contains(w.fields, field)
	if isNew {
		w.fields = append(w.fields, field)
	}
	w.mu.Unlock()
	if isNew && log != nil {
		warnOfNewMap(log, field)
	}
}

// LogTo logs the fields that were added so far, and sets the logger for later ones.
func (w *NewMapWarnings) LogTo(log *slog.Logger) {
	w.mu.Lock()
	earlier := slices.Clone(w.fields)
	w.log = log
	w.mu.Unlock()
	for _, field := range earlier {
		warnOfNewMap(log, field)
	}
}

func warnOfNewMap(log *slog.Logger, field string) {
	log.Warn("the snapshot lacks a map that Initial makes, so the restore has made it; "+
		"give a new map no entries in Initial, and set them with a change; "+
		"if Apply rebuilds a new map when it is nil, leave it out of Initial; "+
		"once changes have used the map, an edit of its entries in Initial rewrites history on replay; "+
		"if CopyCat 0.10 or earlier applied those changes, this replay may drop some: see changelog/upgrading.md", "field", field)
}
