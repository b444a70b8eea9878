package copycattest_test

import (
	"errors"
	"slices"
	"strings"
	"testing"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/copycattest"
)

// storedStock is a Durable that panics at a change that is not one of known.
type storedStock struct {
	*stock
	known []string
	at    copycat.Position
}

func (s *storedStock) ApplyCommit(c copycat.Commit, changes [][]byte) []any {
	for _, change := range changes {
		if !slices.Contains(s.known, string(change)) {
			panic("unknown change")
		}
	}
	s.at = c.Position
	return s.Apply(c.First, changes)
}

func (s *storedStock) AppliedPosition() (copycat.Position, error) { return s.at, nil }

func (*storedStock) HasOwnData() (bool, error) { return false, nil }

func (s *storedStock) SavePosition(p copycat.Position) error {
	s.at = p
	return nil
}

// batchedStock applies batches. With the flaw "first entry" it leaves out the rest of each.
type batchedStock struct{ *storedStock }

func (s batchedStock) ApplyCommits(batch []copycat.CommitChanges) (results []any, _ error) {
	if s.flaw == "fails" {
		return nil, errors.New("the disk is full")
	}
	if s.flaw == "first entry" {
		batch = batch[:1]
	}
	for _, e := range batch {
		results = append(results, s.ApplyCommit(e.Commit, e.Changes)...)
	}
	return results, nil
}

func TestCheckOfADurable(t *testing.T) {
	t.Parallel()
	names := []string{"pear+3", "pear-2", "plum+1", "plum-4"}
	var changes [][]byte
	for _, name := range names {
		changes = append(changes, []byte(name))
	}
	for name, c := range map[string]struct {
		flaw  string
		known []string
		want  string
	}{
		"it panics at unknown changes":    {known: names},
		"it panics at a proposed change":  {known: names[1:], want: "panicked"},
		"it fails at a proposed change":   {flaw: "fails", known: names, want: "the disk is full"},
		"it depends on the end of a call": {flaw: "counts calls", known: names, want: "differ"},
		"it ignores the rest of a batch":  {flaw: "first entry", known: names, want: "differ"},
	} {
		create := func() batchedStock { return batchedStock{&storedStock{stock: newStock(c.flaw)(), known: c.known}} }
		err := copycattest.CheckStateMachine(create, batchedStock.view, changes...)
		if (err == nil) != (c.want == "") || err != nil && !strings.Contains(err.Error(), c.want) {
			t.Errorf("%s: got %v, want %q", name, err, c.want)
		}
	}
}
