package rebalance

import (
	"testing"
	"time"
)

// With long ticks and a slow clock, a leader's looks are more than SilenceTime apart.
func TestSoleVoterProbeLastsUntilTheNextLook(t *testing.T) {
	t.Parallel()
	var p soleVoterProbe
	g := &pass{View: View{Now: time.Unix(1, 0), LastIndex: 7}}
	p.want(g, 2)
	g.Now = g.Now.Add(2 * SilenceTime)
	if !p.isAnswered(g, 2, 8) {
		t.Error("the probe has expired between two looks")
	}
	if p.want(g, 0); p.isAnswered(g, 2, 8) {
		t.Error("an old answer counts although the change was no longer due")
	}
}
