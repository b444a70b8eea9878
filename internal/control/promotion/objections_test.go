package promotion

import (
	"strings"
	"testing"

	"github.com/copycat-replication/copycat/gossip"
	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/control/nodestatus"
	"github.com/copycat-replication/copycat/internal/control/operator"
)

func TestRefusalListsEveryReasonThatIsNotWaived(t *testing.T) {
	t.Parallel()
	copied := func(action nodestatus.Action) verdict { return verdict{action: action, current: new(operator.Running)} }
	led := copied(nodestatus.ActionRebuild)
	led.usable = make([]operator.Running, 1)
	led.usable[0].Leads = true
	missing := verdict{action: nodestatus.ActionNoCopy}
	missing.record.Label.Name = "orders"

	type change = func(*situation)
	type changes = []change
	plan := func(verdicts ...verdict) change { return func(s *situation) { s.plan = verdicts } }
	answers := func(s *situation) { s.answering = []gossip.Node{{ID: id.Node{1}, DataCenter: "a"}} }
	runs := func(s *situation) { s.unusable = append(s.unusable, unusable{Node: id.Node{2}}) }
	doubt := func(s *situation) { s.unusable = append(s.unusable, unusable{Node: id.Node{3}, InDoubt: true}) }
	tooOld := func(s *situation) { s.unusable = append(s.unusable, unusable{Node: id.Node{4}, TooOld: true}) }
	silent := func(s *situation) { s.silent = []string{"node b2"} }
	lacks := func(s *situation) { s.plan = append(s.plan, missing, verdict{}) }
	threeSites := func(s *situation) { s.otherSites = []string{"a", "c"} }
	primary := func(s *situation) { s.isPrimary = true }
	begun := func(s *situation) { s.isPrimary, s.begun = true, true }
	overtaken := func(s *situation) { s.overtaken = true }
	stopped := func(s *situation) { s.OtherSiteStopped = true }
	force := func(s *situation) { s.Force = true }
	const (
		saysAnswers, saysRuns, saysDoubt = "primary -set", " runs,", "-other-site-stopped"
		saysSilent, saysLacks, saysSites = "node b2", `1 of 2 structures, such as "orders"`, "2 other data centers"
	)
	for name, c := range map[string]struct {
		changes changes
		reasons []string
	}{
		"a lost site":                   {nil, nil},
		"it answers":                    {changes{answers, force}, []string{saysAnswers}},
		"it answers the primary":        {changes{answers, primary}, []string{"primary one already"}},
		"it is back in the middle":      {changes{answers, begun, threeSites}, nil},
		"it was promoted later":         {changes{answers, begun, overtaken}, []string{"promoted later"}},
		"it is too old":                 {changes{tooOld, stopped}, []string{"upgrade all nodes to 0.15 first"}},
		"it is too old, and force":      {changes{tooOld, force}, nil},
		"a doubt":                       {changes{doubt}, []string{saysDoubt}},
		"many doubts":                   {changes{doubt, doubt, doubt, doubt}, []string{"likewise 1 more"}},
		"a waived doubt":                {changes{doubt, stopped}, nil},
		"everything":                    {changes{threeSites, runs, doubt, silent, lacks}, []string{saysSites, saysRuns, saysDoubt, saysSilent, saysLacks}},
		"only the doubt is waived":      {changes{threeSites, runs, doubt, silent, lacks, stopped}, []string{saysSites, saysRuns, saysSilent, saysLacks}},
		"force":                         {changes{threeSites, runs, doubt, silent, lacks, force}, nil},
		"a silent node":                 {changes{silent}, []string{saysSilent}},
		"it has nothing better":         {changes{silent, plan(copied(nodestatus.ActionKeep), led)}, nil},
		"it may have the only copy":     {changes{silent, plan(led), lacks}, []string{saysSilent, saysLacks}},
		"no catalog":                    {changes{plan(missing), force}, []string{"restore a backup"}},
		"a repetition":                  {changes{lacks, begun}, nil},
		"a repetition, a worse catalog": {changes{plan(copied(nodestatus.ActionNoCopy)), begun}, []string{"1 of 1 structures, such as 0000"}},
	} {
		s := situation{site: "b", rollCall: rollCall{otherSites: []string{"a"}}, plan: []verdict{copied(nodestatus.ActionRebuild)}}
		for _, change := range c.changes {
			change(&s)
		}
		refusal, count := s.refusal(), len(s.objectionsThere())+len(s.objectionsHere())
		if count != len(c.reasons) || (refusal == "") != (count == 0) || strings.HasPrefix(refusal, "(1) ") != (count > 1) {
			t.Errorf("%s: got %q, want %d reasons", name, refusal, len(c.reasons))
		}
		for _, reason := range c.reasons {
			if !strings.Contains(refusal, reason) {
				t.Errorf("%s: %q lacks %q", name, refusal, reason)
			}
		}
	}
}
