package nodetest

import (
	"errors"
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/copycat-replication/copycat/raftgroup/api"
)

// SameLists fails the test unless all lists are equal.
func SameLists(t testing.TB, ls ...*List) {
	t.Helper()
	want := ls[0].All()
	for i, l := range ls[1:] {
		if got := l.All(); !slices.Equal(got, want) {
			t.Fatalf("list %d differs from list 0: %d and %d lines", i+1, len(got), len(want))
		}
	}
}

// List is a subscriber whose data structure is the list of its commits.
type List struct {
	t       testing.TB
	Propose chan<- []byte
	mu      sync.Mutex
	lines   []string
	loads   int
	errs    []error
	changed chan struct{} // cap 1
	Done    chan struct{}
}

// Subscribe attaches a new List through a node's SubscribeToDataStructureWithStringID method.
// If wrap is not nil, it wraps the snapshot provider. After an error the List is already done.
func Subscribe[Provider, Consumer ~func() ([]byte, error)](
	t testing.TB,
	subscribe func(string, Provider) (chan<- []byte, <-chan []byte, <-chan error, Consumer, error),
	id string, wrap func(Provider) Provider,
) (*List, error) {
	l := &List{t: t, changed: make(chan struct{}, 1), Done: make(chan struct{})}
	provide := Provider(l.provide)
	if wrap != nil {
		provide = wrap(provide)
	}
	propose, commits, errs, consume, err := subscribe(id, provide)
	if err != nil {
		close(l.Done)
		l.Propose = make(chan []byte, 1)
		return l, err
	}
	l.Propose = propose
	go l.serve(commits, errs, consume)
	return l, nil
}

// Loads returns how many snapshots the list has loaded.
func (l *List) Loads() int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.loads
}

func (l *List) provide() ([]byte, error) {
	var b []byte
	for _, line := range l.lines {
		b = fmt.Appendln(b, line)
	}
	return b, nil
}

func (l *List) serve(commits <-chan []byte, errs <-chan error, consume func() ([]byte, error)) {
	defer close(l.Done)
	for commits != nil || errs != nil {
		select {
		case p, ok := <-commits:
			switch {
			case !ok:
				commits = nil
			case p == nil:
				data, err := consume()
				if errors.Is(err, api.ErrClosed) {
					continue // shut down before the load
				}
				if err != nil {
					l.t.Errorf("consume: %v", err)
				}
				l.mu.Lock()
				l.lines = splitLines(data)
				l.loads++
				l.mu.Unlock()
			default:
				l.mu.Lock()
				l.lines = append(l.lines, string(p))
				l.mu.Unlock()
			}
		case err, ok := <-errs:
			if !ok {
				errs = nil
				continue
			}
			l.mu.Lock()
			l.errs = append(l.errs, err)
			l.mu.Unlock()
		}
		select {
		case l.changed <- struct{}{}:
		default:
		}
	}
}

func splitLines(data []byte) (lines []string) {
	start := 0
	for i, b := range data {
		if b == '\n' {
			lines = append(lines, string(data[start:i]))
			start = i + 1
		}
	}
	return lines
}

// All returns a copy of the lines.
func (l *List) All() []string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return append([]string(nil), l.lines...)
}

// Errors returns what the error channel has delivered.
func (l *List) Errors() []error {
	l.mu.Lock()
	defer l.mu.Unlock()
	return append([]error(nil), l.errs...)
}

// Wait waits until the list satisfies cond.
func (l *List) Wait(what string, cond func([]string) bool) {
	l.t.Helper()
	timeout := time.After(2 * time.Minute)
	for {
		if cond(l.All()) {
			return
		}
		select {
		case <-l.changed:
		case <-timeout:
			l.t.Fatalf("not within two minutes: %s (have %d lines, errors %v)", what, len(l.All()), l.Errors())
		}
	}
}

// WaitError waits for an error on the error channel.
func (l *List) WaitError(want error) error {
	l.t.Helper()
	var found error
	l.Wait(fmt.Sprintf("error %q", want), func([]string) bool {
		for _, err := range l.Errors() {
			if errors.Is(err, want) {
				found = err
				return true
			}
		}
		return false
	})
	return found
}

// WaitFor waits until the list has at least n lines.
func (l *List) WaitFor(n int) {
	l.t.Helper()
	l.Wait(fmt.Sprintf("%d lines", n), func(lines []string) bool { return len(lines) >= n })
}
