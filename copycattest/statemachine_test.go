package copycattest_test

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"maps"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/copycat-replication/copycat/copycattest"
)

// stock counts what is in a store: "pear+3" adds, "pear-2" takes away if there are
// as many. Its fields are the ways in which it can be wrong.
type stock struct {
	flaw   string
	left   map[string]int
	last   [][]byte
	calls  int
	totals *[1]int
	born   time.Time
	lost   bool          // a snapshot was not written
	writes chan struct{} // has room for one that writes, or applies
}

func newStock(flaw string) func() *stock {
	return func() *stock {
		return &stock{flaw: flaw, left: make(map[string]int), totals: new([1]int), born: time.Now(), writes: make(chan struct{}, 1)}
	}
}

func (s *stock) view() any { return maps.Clone(s.left) }

func (s *stock) Apply(_ uint64, changes [][]byte) (results []any) {
	s.calls++
	if s.flaw == "blocks" {
		s.writes <- struct{}{}
		defer func() { <-s.writes }()
	}
	for _, change := range changes {
		results = append(results, s.applyOne(string(change)))
	}
	switch s.flaw {
	case "counts calls":
		s.left["calls"] = s.calls
	case "keeps the slice":
		for _, change := range s.last {
			s.left[string(change)] = 1
		}
		s.last = changes
	case "too many results":
		results = append(results, nil)
	case "nil instead of empty":
		results = append(results[:0], make([]any, len(changes))...)
	}
	return results
}

func (s *stock) applyOne(change string) any {
	at := strings.IndexAny(change, "+-")
	if at < 0 {
		if s.flaw == "panics" {
			panic("what is " + change + "?")
		}
		s.lost = s.lost || s.flaw == "refuses after unknown"
		return "not understood"
	}
	n, err := strconv.Atoi(change[at:])
	if err != nil {
		return "no number"
	}
	switch {
	case s.flaw == "clock" && n > 0:
		s.left["changed"] = int(time.Now().UnixNano())
	case s.flaw == "hours":
		s.left["hour"] = s.born.Hour()
	case s.flaw == "map order" && len(s.left) > 2:
		for name := range s.left {
			return name
		}
	}
	if s.left[change[:at]]+n >= 0 {
		s.left[change[:at]] += n
	}
	if s.flaw == "shared result" {
		s.totals[0] += n
		return s.totals
	}
	return s.left[change[:at]]
}

func (s *stock) Capture() (func(io.Writer) error, error) {
	if s.lost || s.flaw == "refuses after any" && s.calls > 0 {
		return nil, errors.New("still busy")
	}
	if s.flaw == "blocks" {
		s.writes <- struct{}{}
	}
	left := s.left
	if s.flaw != "shared snapshot" {
		left = maps.Clone(left)
	}
	if s.flaw == "half a snapshot" {
		delete(left, "plum")
	}
	return func(w io.Writer) error {
		if s.flaw == "blocks" {
			defer func() { <-s.writes }()
		}
		for name, n := range left {
			if _, err := fmt.Fprintf(w, "%q %d\n", name, n); err != nil {
				s.lost = s.flaw == "broken by a lost writer"
				return err
			}
		}
		return nil
	}, nil
}

func (s *stock) Restore(from io.Reader) error {
	left := make(map[string]int)
	if s.flaw == "keeps what it had" {
		left = s.left
	}
	lines := bufio.NewScanner(from)
	for lines.Scan() {
		var name string
		var n int
		if _, err := fmt.Sscanf(lines.Text(), "%q %d", &name, &n); err != nil && s.flaw != "takes half" {
			return err
		}
		left[name] = n
	}
	s.left = left
	if s.flaw == "takes half" {
		return nil
	}
	return lines.Err()
}

// changes of three things, some of which cannot be.
func changes() (all [][]byte) {
	for i := range 12 {
		all = append(all, fmt.Appendf(nil, "%s%+d", []string{"pear", "apple", "plum"}[i%3], 5-i))
	}
	return all
}

// TestCheckStateMachine: each broken rule is found, and said so that one knows which.
func TestCheckStateMachine(t *testing.T) {
	t.Parallel()
	for flaw, says := range map[string]string{
		"":                        "",
		"nil instead of empty":    "",
		"refuses after unknown":   "",
		"refuses after any":       "its Capture",
		"counts calls":            "copies differ",
		"clock":                   "copies differ",
		"map order":               "answer change",
		"keeps the slice":         "used again",
		"too many results":        "returned 2 results of 1 changes",
		"panics":                  "with changes that are cut short, or have a bit flipped: its Apply panicked",
		"shared result":           "return a copy",
		"shared snapshot":         "Capture has to copy",
		"half a snapshot":         "does not hold all of the state",
		"keeps what it had":       "keeps something of the state before",
		"takes half":              "for a whole snapshot",
		"broken by a lost writer": "its Capture",
	} {
		t.Run(flaw, func(t *testing.T) {
			t.Parallel()
			err := copycattest.CheckStateMachine(newStock(flaw), (*stock).view, changes()...)
			if says == "" && err != nil || says != "" && (err == nil || !strings.Contains(err.Error(), says)) {
				t.Errorf("%v; want %q", err, says)
			}
		})
	}
	if err := copycattest.CheckStateMachine(newStock(""), func(s *stock) any { return s.left }, changes()...); err == nil || !strings.Contains(err.Error(), "clone") {
		t.Errorf("a view that shares memory: %v", err)
	}
	if err := copycattest.CheckStateMachine(newStock(""), (*stock).view); err == nil {
		t.Error("no changes are no test")
	}
}

// TestSnapshotThatBlocksChanges: a state machine may have Apply wait until a snapshot is
// written, as a database does that does not grow meanwhile.
func TestSnapshotThatBlocksChanges(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		if err := copycattest.CheckStateMachine(newStock("blocks"), (*stock).view, changes()...); err != nil {
			t.Error(err)
		}
	})
}

// TestHoursPass: what depends on the time of day is found where time is cheap.
func TestHoursPass(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		create := func() *stock { time.Sleep(time.Hour); return newStock("hours")() }
		if err := copycattest.CheckStateMachine(create, (*stock).view, changes()...); err == nil || !strings.Contains(err.Error(), "differ") {
			t.Error(err)
		}
	})
}
