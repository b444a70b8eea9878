package emptypoll

import (
	"slices"
	"testing"
	"time"

	"github.com/copycat-replication/copycat/id"
)

func TestDecide(t *testing.T) {
	const index, early, late = 100, 1, 101
	var (
		start     = time.Unix(1, 0)
		running   = []Subscriber{{Session: early}}
		down      = []Subscriber{{Session: early, Down: true}}
		newcomer  = []Subscriber{{Session: late}}
		pass      = (*Tally).OnPass
		poll      = func(t *Tally) { t.OnPoll(index, start) }
		answered  = func(t *Tally) { t.OnAnswer(early, id.Node{}, index) }
		stale     = func(t *Tally) { t.OnAnswer(early, id.Node{}, index-1) }
		stateless = func(t *Tally) { t.OnSnapshot(2, 0, true) }
		expired   = func(t *Tally) { t.OnExpired(early, start) }
		later     = start.Add(time.Hour)
	)
	type log []func(*Tally)
	for name, c := range map[string]struct {
		log   log
		facts Facts
		want  Action
	}{
		"alone":                         {nil, Facts{Superseded: true}, Adopt},
		"beside an untried subscriber":  {nil, Facts{Others: running}, Pass},
		"after one pass":                {log{pass}, Facts{Others: running}, Poll},
		"empty at an earlier index":     {log{stale}, Facts{Others: running}, Poll},
		"empty at this index":           {log{poll, answered}, Facts{Others: running}, Adopt},
		"superseded":                    {log{poll}, Facts{Others: running, Superseded: true}, Discard},
		"silent":                        {log{stale, poll}, Facts{Others: running, Now: later, LogBytes: downLogLimit}, Wait},
		"silent in a stream":            {log{stateless, poll}, Facts{Others: running, Now: later}, Wait},
		"just asked in a long stream":   {log{stateless, poll}, Facts{Others: running, Now: start, LogBytes: downLogLimit}, Wait},
		"silent in a long stream":       {log{stateless, poll}, Facts{Others: running, Now: later, LogBytes: downLogLimit}, Adopt},
		"down":                          {log{poll}, Facts{Others: down}, Wait},
		"down in a stream":              {log{stale, stateless}, Facts{Others: down}, Adopt},
		"down, and new to a stream":     {log{stateless, poll}, Facts{Others: down}, Wait},
		"full in a stream":              {log{stale, stateless}, Facts{Others: []Subscriber{{Session: early, Full: true}}}, Adopt},
		"slow in a new stream":          {log{stale, poll}, Facts{Others: running, Now: later, First: true, DiskShort: true}, Adopt},
		"never heard of":                {log{poll}, Facts{Others: running, Now: later, First: true, DiskShort: true}, Wait},
		"just expired":                  {log{expired}, Facts{Now: start}, Wait},
		"expired long ago":              {log{expired}, Facts{Now: later}, Adopt},
		"expired without state":         {log{stale, expired}, Facts{Now: start}, Adopt},
		"down beside a long log":        {nil, Facts{Others: down, LogBytes: downLogLimit}, Adopt},
		"opened after the poll":         {log{poll}, Facts{Others: newcomer}, Pass},
		"subscribers keep on appearing": {slices.Repeat(log{poll}, maxPolls), Facts{Others: newcomer}, Adopt},
	} {
		var tally Tally
		for _, apply := range c.log {
			apply(&tally)
		}
		c.facts.Index = index
		if got, _ := tally.Decide(c.facts); got != c.want {
			t.Errorf("%s: action %d, want %d", name, got, c.want)
		}
	}
}

func TestSubscriberWithoutStateIsReportedOnce(t *testing.T) {
	var tally Tally
	for round, want := range [][]id.Node{{{7}}, nil} {
		tally.OnAnswer(1, id.Node{7}, uint64(10+round))
		if got := tally.OnSnapshot(2, 0, false); !slices.Equal(got, want) {
			t.Errorf("snapshot %d reports %v, want %v", round, got, want)
		}
	}
}
