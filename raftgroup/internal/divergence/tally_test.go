package divergence

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"reflect"
	"slices"
	"strings"
	"testing"
)

// A step "1a2" is a vote of session 1 for digest a in round 2, and "-1" ends session 1.
func TestVerdicts(t *testing.T) {
	for name, c := range map[string]struct{ steps, suspects, rejected string }{
		"all agree":                         {"1a1 2a1 3a1", "", ""},
		"one copy alone":                    {"1a1", "", ""},
		"one against two":                   {"1b1 2a1 3a1", "1 outvoted", "1"},
		"two against three":                 {"1b1 2b1 3a1 4a1 5a1", "1 outvoted, 2 outvoted", "12"},
		"a tie":                             {"1b1 2a1", "1 tied, 2 tied", "12"},
		"a repeated vote":                   {"1b1 1b1 2a1", "1 tied, 2 tied", "12"},
		"an ended session":                  {"-1 1b1 2a1", "", ""},
		"a tie whose rival is away":         {"1b1 2a1 2a2", "1 tied, 2 tied", ""},
		"a tie whose rival has gone":        {"1b1 2a1 -1 2a2", "", ""},
		"an outvoted copy alone":            {"1b1 2a1 3a1 1b2", "1 outvoted", "1"},
		"an outvoted copy against one":      {"1b1 2a1 3a1 1b2 2a2", "1 outvoted", "1"},
		"an outvoted copy agrees again":     {"1b1 2a1 3a1 1a2 2a2", "", ""},
		"slow copies outvote a fast one":    {"1b1 1b2 1b3 2a1 3a1", "1 outvoted", "1"},
		"an older round does not clear it":  {"1a1 1b2 2a2 3a2 4a1", "1 outvoted", ""},
		"a vote after its round has closed": {"1b1 1b2 1b3 1b4 1b5 2a1", "", ""},
	} {
		tally, ended, last := &Tally{}, map[uint64]bool{}, uint64(0)
		for step := range strings.FieldsSeq(c.steps) {
			if step[0] == '-' {
				ended[uint64(step[1]-'0')] = true
				continue
			}
			last = uint64(step[2])
			tally.Add(Vote{Session: uint64(step[0] - '0'), Sum: Sum{step[1]}, Index: last}, func(s uint64) bool { return !ended[s] })
		}
		var suspects []string
		for _, s := range slices.Sorted(maps.Keys(tally.Suspects())) {
			suspects = append(suspects, fmt.Sprint(s, map[bool]string{true: " outvoted", false: " tied"}[tally.IsOutvoted(s)]))
		}
		rejected := ""
		for s := range uint64(6) {
			if tally.Rejects(s, last) {
				rejected += fmt.Sprint(s)
			}
		}
		if got := strings.Join(suspects, ", "); got != c.suspects || rejected != c.rejected {
			t.Errorf("%s: suspects %q, rejected %q; want %q, %q", name, got, rejected, c.suspects, c.rejected)
		}
	}
}

func TestRestoredTallyDecidesAlike(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 1))
	kept, restored := &Tally{}, &Tally{}
	for i := range uint64(1000) {
		oldest := 1 + i/50
		live := func(s uint64) bool { return s >= oldest }
		v := Vote{Session: oldest + rng.Uint64N(5), Index: 100 + i/10 + rng.Uint64N(6), Sum: Sum{byte(rng.IntN(9) / 7)}, Discounted: rng.IntN(50) == 0}
		kept.Add(v, live)
		restored.Add(v, live)
		var err error
		if restored, err = DecodeTally(restored.Encode()); err != nil || !reflect.DeepEqual(restored.Encode(), kept.Encode()) {
			t.Fatalf("after vote %d: %v, %v; want %v", i, restored.Encode(), err, kept.Encode())
		}
	}
}
