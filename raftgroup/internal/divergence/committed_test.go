package divergence

import (
	"fmt"
	"strings"
	"testing"
)

// A step "1a2" is a vote of session 1 for digest a in round 2. With a star, the vote binds no replay. "v2" voids round 2.
func TestNewestDigest(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct{ steps, want string }{
		"none":                                 {"", ""},
		"one vote":                             {"1a1", "1:a"},
		"the newest round":                     {"1a1 1b2", "2:b"},
		"a late vote of an older round":        {"1a2 2b1", "2:a"},
		"the majority":                         {"1b1 2a1 3a1", "1:a"},
		"either side of a tie":                 {"1b1 2a1", "1:ab"},
		"an outvoted copy alone":               {"1b1 2a1 3a1 1b2", "1:a"},
		"the last release's votes begin none":  {"1a1 2b2*", "1:a"},
		"but they count in a round":            {"1b1 2a1* 3a1*", "1:a"},
		"void":                                 {"1a1 v1", ""},
		"a late vote of a void round":          {"1a1 v1 2a1", ""},
		"a round after a void one":             {"1a1 v1 1b2", "2:b"},
		"a late void leaves a newer one alone": {"1a1 1b2 v1", "2:b"},
	} {
		var ledger Ledger
		tally := &Tally{}
		for step := range strings.FieldsSeq(c.steps) {
			before, changed := ledger.Newest(), false
			if step[0] == 'v' {
				changed = ledger.Void(uint64(step[1]))
			} else {
				v := Vote{Session: uint64(step[0] - '0'), Sum: Sum{step[1]}, Index: uint64(step[2]), Commits: uint64(4 - len(step))}
				changed = tally.Add(v, func(uint64) bool { return true }) && ledger.Count(v, tally)
			}
			if changed != (ledger.Newest() != before) {
				t.Errorf("%s: step %s reports a change: %t", name, step, changed)
			}
		}
		got := ""
		if newest := ledger.Newest(); newest != nil {
			got = fmt.Sprintf("%c:", newest.Index)
			for _, sum := range newest.Sums {
				got += string(sum[:1])
			}
		}
		if got != c.want {
			t.Errorf("%s: the newest digest is %q, want %q", name, got, c.want)
		}
	}
}
