//go:build system

package compare

import (
	"strings"
	"testing"
)

func TestNamedSystemsAndScenariosRun(t *testing.T) {
	t.Parallel()
	for line, runs := range map[string]int{
		"-scenario headline -match follower":                                 3,
		"-scenario headline -systems copycat,nats":                           10,
		"-scenario headline -systems dragonboat":                             5,
		"-scenario wan-costs -match overwrites":                              2,
		"-scenario wan-costs -match overwrites -systems etcd," + lastRelease: 2,
		"-scenario wan-costs -match subscribers -systems nats,dragonboat":    1,
		"-scenario wan-costs -match restart":                                 2,
		"-scenario wan-costs,wan-leaders -match restart":                     2,
		"-scenario wan-tcp -match lost -systems copycat," + lastRelease:      2,
		"-scenario wan-large":                                                6,
		"-scenario wan-large -systems copycat,etcd," + lastRelease:           6,
		"-scenario check -systems copycat,nats":                              5,
	} {
		o, _, done := parse(strings.Fields("-rounds 1 "+line), t.Output())
		if done {
			t.Errorf("%s is refused", line)
		} else if got := plan(o); got != runs {
			t.Errorf("%s plans %d runs, want %d", line, got, runs)
		}
	}
}

func TestPinnedCaseIsLeftOutWithoutAffinity(t *testing.T) {
	t.Parallel()
	o, _, _ := parse([]string{"-scenario", "tail"}, t.Output())
	o.noAffinity = true
	if cases := chosen(o, &o.scenarios[0]); len(cases) != 1 || cases[0].pinned {
		t.Errorf("chose %+v", cases)
	}
}
