package liveness

import (
	"strings"
	"testing"
	"time"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/raftgroup/internal/hostenv"
)

var near, far = id.Node{1}, id.Node{2}

const tick = 100 * time.Millisecond

func newSilence(rtt time.Duration) *Silence {
	return NewSilence(&hostenv.Config{
		TickInterval: tick, ElectionTicks: 10,
		RTT:     func(id.Node) (time.Duration, bool) { return rtt, rtt > 0 },
		Distant: func(n id.Node) bool { return n == far },
	})
}

// A script has one character per tick: h heard, . silent, p silent while the observer paused, S silent and suspected.
func TestSilenceLimit(t *testing.T) {
	t.Parallel()
	const ms = time.Millisecond
	for name, c := range map[string]struct {
		rtt    time.Duration
		script string
	}{
		"short round trip":         {30 * ms, "h...SSh"},
		"long round trip":          {300 * ms, "h........S"},
		"unknown round trip":       {0, "h..............."},
		"the observer pauses":      {30 * ms, "h...p...S"},
		"the observer starves":     {30 * ms, "h.p..ppp.p...p..p"},
		"a stall raises it":        {30 * ms, "h...h......S"},
		"a mistake raises it":      {30 * ms, "h...SSh..........S"},
		"a stall is forgotten":     {30 * ms, "h..." + strings.Repeat("h", 2*stallDecay) + "...S"},
		"an outage is not a stall": {30 * ms, "h..." + strings.Repeat("S", 30) + "h...S"},
	} {
		s, now, was := newSilence(c.rtt), time.Unix(0, 0), false
		for i, step := range c.script {
			s.Follow(far)
			switch step {
			case 'h':
				if s.Heard(far); s.Suspects(far) {
					t.Errorf("%s: tick %d: suspected although heard", name, i)
				}
			case 'p':
				now = now.Add(tick)
			}
			now = now.Add(tick)
			f, want := s.Tick(now), step == 'S'
			if s.Suspects(far) != want || s.Any() != want || (len(f.Suspected) == 1) != (want && !was) {
				t.Errorf("%s: tick %d: suspected %t, %+v", name, i, s.Suspects(far), f)
			}
			was = want
		}
	}
}

func TestSilenceMonitorsOnlyFollowedDistantNodes(t *testing.T) {
	t.Parallel()
	s := newSilence(tick)
	s.Follow(near)
	s.Follow(far)
	var pings, overdue int
	for i := range time.Duration(3 * followTicks) {
		f := s.Tick(time.Unix(0, 0).Add(i * tick))
		pings, overdue = pings+len(f.Ping), overdue+len(f.Overdue)
	}
	if pings != followTicks || overdue != 1 || s.Any() || s.Suspects(far) {
		t.Errorf("%d pings, overdue %d times, still suspected: %t", pings, overdue, s.Any())
	}
}

func TestGroupMessagesReplacePingsUntilTheLinkStalls(t *testing.T) {
	t.Parallel()
	const script, pings = "ggghgg.ggg", "---p--pppp" // g: a group's message
	s := newSilence(tick)
	for i, step := range script {
		s.Follow(far)
		switch step {
		case 'g':
			s.HeardGroup(far)
		case 'h':
			s.Heard(far)
		}
		if f := s.Tick(time.Unix(0, 0).Add(time.Duration(i) * tick)); (len(f.Ping) == 1) != (pings[i] == 'p') {
			t.Errorf("tick %d: %+v", i, f)
		}
	}
}
