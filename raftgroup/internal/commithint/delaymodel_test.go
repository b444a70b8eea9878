//go:build !race

package commithint

import "testing"

// The model of commit hints also covers the read delay d, with one reader that caches one ReadIndex result.
//
// It needs no clock. The result serves reads until d after its request began, and a subscriber holds an entry
// back for d. So while the result is valid, an entry can be visible only if its hold began before the request.
// The model lets all of those become visible, and never lets the result expire.

// delayRules switch the reader on, and say which mistakes it has.
type delayRules struct {
	on                                      bool
	noHold, holdFromAppend, validFromAnswer bool
}

type readerPhase uint8

const (
	readerIdle readerPhase = iota
	readerAsked
	readerAnswered // the answer is in flight
	readerCached
)

type modelReader struct {
	phase readerPhase
	held  uint8 // the holds up to this index began before the result's validity
	index uint8 // of the result
}

// held returns the highest index whose hold has begun on any node. It begins when the node learns of the
// commit, which a hint lets a follower do before its leader.
func (s *modelState) held(r delayRules) uint8 {
	n := s.applied.size()
	for i := 0; r.holdFromAppend && i < modelNodes; i++ {
		n = max(n, s.nodes[i].log.size())
	}
	return n
}

// readWithDelay takes the reader's next step.
func (s *modelState) readWithDelay(r modelRules, visit visitor) {
	to := *s
	to.reader.phase++
	switch s.reader.phase {
	case readerIdle:
		to.reader.held = s.held(r.delay)
		visit(modelStep{what: "the reader asks"}, &to, "")
	case readerAsked:
		for at, n := range s.nodes {
			if index, confirmed := s.readIndex(r, at); n.leads && confirmed {
				to.reader.index = index
				visit(modelStep{"answers the reader", at, at, n.term}, &to, "")
			}
		}
	case readerAnswered:
		if r.delay.validFromAnswer {
			to.reader.held = s.held(r.delay)
		}
		visit(modelStep{what: "the reader caches the answer"}, &to, "")
	case readerCached:
		visible := s.applied.size()
		if !r.delay.noHold {
			visible = min(visible, s.reader.held)
		}
		if visible > s.reader.index {
			visit(modelStep{what: "the reader reads locally"}, s, "a local read has missed a visible change")
		}
	}
}

func checkReadDelay(t *testing.T) {
	states, story := explore(modelRules{terms: 2, entries: 2, delay: delayRules{on: true}})
	if t.Logf("%d states", states); story != "" {
		t.Errorf("a promise is broken:\n%s", story)
	}
	for what, wrong := range map[string]modelRules{
		"entries are not held back":                  {delay: delayRules{noHold: true}},
		"a hold begins when the entry is appended":   {delay: delayRules{holdFromAppend: true}},
		"a result is valid from its answer":          {delay: delayRules{validFromAnswer: true}},
		"a result covers the leader's commits alone": {readCommitted: true},
	} {
		wrong.terms, wrong.entries, wrong.delay.on = 2, 2, true
		if states, story := explore(wrong); story == "" {
			t.Errorf("%s: not found in %d states", what, states)
		} else {
			t.Logf("%s: found after %d states:\n%s", what, states, story)
		}
	}
}
