package emptypoll

import (
	"cmp"
	"slices"
	"testing"
	"time"

	"github.com/copycat-replication/copycat/id"
)

func TestDecide(t *testing.T) {
	const index, early, lastIndex, late = 100, 1, 50, 101
	var (
		start    = time.Unix(1, 0)
		running  = []Subscriber{{Session: early}}
		down     = []Subscriber{{Session: early, Down: true}}
		full     = []Subscriber{{Session: early, Full: true}}
		newcomer = []Subscriber{{Session: late}}
		pass     = (*Tally).OnPass
		poll     = func(t *Tally) { t.OnPoll(index, start) }
		answered = func(t *Tally) { t.OnAnswer(early, id.Node{}, index) }
		stale    = func(t *Tally) { t.OnAnswer(early, id.Node{}, index-1) }
		expired  = func(t *Tally) { t.OnExit(early, index-1, true, start) }
		closed   = func(t *Tally) { t.OnExit(early, index-1, false, start) }
		held     = func(t *Tally) { t.OnHeld(lastIndex, start) }
		later    = start.Add(time.Hour)

		expiredEarlier = func(t *Tally) { t.OnExit(early, lastIndex-1, true, start) }
		expiredLater   = func(t *Tally) { t.OnExit(early, index-1, true, later) }
		pollLater      = func(t *Tally) { t.OnPoll(index, later) }
		announcedEmpty = func(t *Tally) { t.OnSnapshot(2, lastIndex, 0, true) }
		awaitedDown    = func(t *Tally) { t.Decide(Facts{Now: start, Index: index, Last: NoSnapshot, Others: down}) }
	)
	type log []func(*Tally)
	type row struct {
		log   log
		facts Facts
		want  Action
	}
	for last, rows := range map[Content]map[string]row{
		NoSnapshot: {
			"alone":                          {nil, Facts{Superseded: true}, Adopt},
			"beside an untried subscriber":   {nil, Facts{Others: running}, Pass},
			"after one pass":                 {log{pass}, Facts{Others: running}, Poll},
			"empty at an earlier index":      {log{stale}, Facts{Others: running}, Poll},
			"empty at this index":            {log{poll, answered}, Facts{Others: running}, Adopt},
			"superseded":                     {log{poll}, Facts{Others: running, Superseded: true}, Discard},
			"silent":                         {log{poll}, Facts{Others: running, Now: later, LogBytes: absentLogLimit}, Wait},
			"never heard of":                 {log{poll}, Facts{Others: running, Now: later, DiskShort: true}, Wait},
			"slow in a new stream":           {log{stale, poll}, Facts{Others: running, Now: later, DiskShort: true}, Adopt},
			"down":                           {nil, Facts{Others: down, LogBytes: absentLogLimit - 1}, Wait},
			"down after its answer":          {log{poll, answered}, Facts{Others: down}, Adopt},
			"down beside a long log":         {nil, Facts{Others: down, LogBytes: absentLogLimit}, Adopt},
			"full":                           {log{poll}, Facts{Others: full, LogBytes: absentLogLimit}, Wait},
			"just expired":                   {log{expired}, Facts{LogBytes: absentLogLimit - 1}, Wait},
			"expired long ago":               {log{expired}, Facts{Now: later}, Adopt},
			"expired without state":          {log{stale, expired}, Facts{}, Adopt},
			"unsubscribed":                   {log{closed}, Facts{LogBytes: absentLogLimit - 1}, Wait},
			"unsubscribed, and urgent":       {log{closed}, Facts{Urgent: true}, Adopt},
			"unsubscribed without state":     {log{stale, closed}, Facts{}, Adopt},
			"unsubscribed beside a long log": {log{closed}, Facts{LogBytes: absentLogLimit}, Adopt},
			"opened after the poll":          {log{poll}, Facts{Others: newcomer}, Pass},
			"subscribers keep on appearing":  {slices.Repeat(log{poll}, maxPolls), Facts{Others: newcomer}, Adopt},
			"returned after many polls":      {slices.Repeat(log{poll, awaitedDown}, maxPolls), Facts{Others: newcomer}, Pass},
		},
		HadBytes: {
			"alone":                         {nil, Facts{LogBytes: absentLogLimit - 1}, Wait},
			"all have answered":             {log{poll, answered}, Facts{Others: running}, Wait},
			"superseded":                    {nil, Facts{Superseded: true}, Discard},
			"after an hour":                 {log{held}, Facts{Now: later}, Adopt},
			"a later exit":                  {log{held, expiredLater}, Facts{Now: later, Others: down}, Adopt},
			"long log":                      {nil, Facts{LogBytes: absentLogLimit}, Adopt},
			"declined":                      {log{held}, Facts{HasState: true, Now: later, DiskShort: true}, Wait},
			"short disk":                    {nil, Facts{DiskShort: true}, Adopt},
			"urgent":                        {log{closed}, Facts{Urgent: true}, Adopt},
			"urgent, and down":              {nil, Facts{Urgent: true, Others: down}, Wait},
			"silent":                        {log{held, stale, poll}, Facts{Others: running, Now: later, LogBytes: absentLogLimit}, Wait},
			"silent for an hour, then down": {log{held, poll}, Facts{Now: later, Others: down}, Wait},
			"silent for an hour, then gone": {log{held, poll, expiredLater}, Facts{Now: later}, Wait},
			"answered, then gone":           {log{held, poll, stale, expiredLater}, Facts{Now: later}, Adopt},
			"silent for an hour, then back": {slices.Concat(log{held}, slices.Repeat(log{poll}, maxPolls), log{expiredLater}), Facts{Now: later, Others: newcomer}, Pass},
			"slow polls for newcomers":      {slices.Concat(log{held}, slices.Repeat(log{poll}, maxPolls-1), log{pollLater}), Facts{Now: later, Others: newcomer}, Adopt},
			"announced as empty since":      {log{announcedEmpty}, Facts{}, Adopt},
		},
		WasEmpty: {
			"alone":                     {nil, Facts{}, Adopt},
			"silent":                    {log{poll}, Facts{Others: running, Now: later}, Wait},
			"just asked, long log":      {log{poll}, Facts{Others: running, LogBytes: silentLogLimit}, Wait},
			"silent, long log":          {log{poll}, Facts{Others: running, Now: later, LogBytes: silentLogLimit}, Adopt},
			"down, and empty before":    {log{stale}, Facts{Others: down, LogBytes: absentLogLimit - 1}, Wait},
			"down, long log":            {nil, Facts{Others: down, LogBytes: absentLogLimit}, Adopt},
			"down for an hour":          {log{held}, Facts{Others: down, Now: later}, Adopt},
			"full":                      {nil, Facts{Others: full, LogBytes: absentLogLimit - 1}, Wait},
			"full, long log":            {nil, Facts{Others: full, LogBytes: absentLogLimit}, Adopt},
			"expired, and empty before": {log{stale, expired}, Facts{LogBytes: absentLogLimit - 1}, Wait},
			"expired, long log":         {log{expired}, Facts{LogBytes: absentLogLimit}, Adopt},
			"expired before it":         {log{expiredEarlier}, Facts{}, Adopt},
			"unsubscribed":              {log{stale, closed}, Facts{LogBytes: absentLogLimit - 1}, Wait},
			"unsubscribed, and urgent":  {log{closed}, Facts{Urgent: true}, Adopt},
			"held before that snapshot": {log{func(t *Tally) { t.OnHeld(0, start) }}, Facts{Others: down, Now: later}, Wait},
		},
	} {
		for name, c := range rows {
			var tally Tally
			for _, apply := range c.log {
				apply(&tally)
			}
			c.facts.Index, c.facts.Last, c.facts.Now = index, last, cmp.Or(c.facts.Now, start)
			if last != NoSnapshot {
				c.facts.LastIndex = lastIndex
			}
			if got, _ := tally.Decide(c.facts); got != c.want {
				t.Errorf("last snapshot %d, %s: action %d, want %d", last, name, got, c.want)
			}
		}
	}
}

func TestSubscriberWithoutStateIsReportedOnce(t *testing.T) {
	var tally Tally
	for round, want := range [][]id.Node{{{7}}, nil} {
		tally.OnAnswer(1, id.Node{7}, uint64(10+round))
		if got := tally.OnSnapshot(2, 20, 0, false); !slices.Equal(got, want) {
			t.Errorf("snapshot %d reports %v, want %v", round, got, want)
		}
	}
}
