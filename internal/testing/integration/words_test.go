//go:build system

package integration

import (
	"encoding/json"
	"io"
	"slices"
	"sync"
	"testing"

	"github.com/copycat-replication/copycat"
)

// wordList is a state machine that lists its changes.
type wordList struct {
	mu    sync.Mutex
	words []string
}

func (l *wordList) Apply(_ uint64, changes [][]byte) []any {
	return l.ApplyCommit(copycat.Commit{}, changes)
}

func (l *wordList) ApplyCommit(_ copycat.Commit, changes [][]byte) []any {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, change := range changes {
		l.words = append(l.words, string(change))
	}
	return nil
}

func (l *wordList) Capture() (func(io.Writer) error, error) {
	words := l.all()
	return func(w io.Writer) error { return json.NewEncoder(w).Encode(words) }, nil
}

func (l *wordList) Restore(from io.Reader) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.words = nil
	return json.NewDecoder(from).Decode(&l.words)
}

func (l *wordList) all() []string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.Clone(l.words)
}

func (l *wordList) expect(t *testing.T, want ...string) {
	t.Helper()
	if got := l.all(); !slices.Equal(got, want) {
		t.Fatalf("the copy has %q, want %q", got, want)
	}
}
