package liveness

import (
	"testing"
	"time"

	"github.com/copycat-replication/copycat/id"
)

func TestExitReportsCountUntilTheyAreNotRepeated(t *testing.T) {
	t.Parallel()
	var x Exits
	began, waiting, other, silent := time.Unix(1, 0), id.Node{1}, id.Node{2}, id.Node{3}
	x.Note(ExitReport{Waits: true, Stopping: []id.Node{waiting}, Silent: []id.Node{silent}}, began)
	x.Note(ExitReport{Stopping: []id.Node{other}}, began.Add(exitFor/2))
	for _, c := range []struct {
		after         time.Duration
		first, second bool // the report still counts
	}{{exitFor / 2, true, true}, {exitFor, false, true}, {2 * exitFor, false, false}} {
		now := began.Add(c.after)
		waitingStops, _ := x.reported(waiting, now)
		otherStops, _ := x.reported(other, now)
		_, isSilent := x.reported(silent, now)
		got := [...]bool{x.AnyWaits(now), waitingStops, isSilent, x.Any(now), otherStops}
		if want := [...]bool{c.first, c.first, c.first, c.second, c.second}; got != want {
			t.Errorf("after %v: %v, want %v", c.after, got, want)
		}
	}
}

func TestOrderlyStopIsRememberedUntilTheNodeConnects(t *testing.T) {
	var x Exits
	stops, silent, now := id.Node{1}, id.Node{2}, time.Unix(1, 0)
	x.Note(ExitReport{Stopping: []id.Node{stops}, Silent: []id.Node{silent}}, now)
	x.Note(ExitReport{}, now.Add(time.Hour))
	if !x.HasStopped(stops) || x.HasStopped(silent) {
		t.Errorf("the nodes that have stopped are %v", x.stopped)
	}
	if x.Connected(stops); x.HasStopped(stops) {
		t.Error("a node that has connected again counts as stopped")
	}
}

func TestOnlyThePingBeginsAHandOver(t *testing.T) {
	t.Parallel()
	var x Exits
	node, now := id.Node{1}, time.Unix(1, 0)
	if x.Note(ExitReport{From: node, Stopping: []id.Node{node}}, now); x.IsHandingOver(node, now) {
		t.Error("a node that only moves its votes cannot become a leader")
	}
	x.NoteHandOver(node, now)
	if !x.IsHandingOver(node, now.Add(exitFor)) || x.IsHandingOver(node, now.Add(handOverFor)) {
		t.Errorf("the ping does not count for %v", handOverFor)
	}
	if x.Connected(node); x.IsHandingOver(node, now) {
		t.Error("a node that has connected again cannot become a leader")
	}
}

func TestEachNodeInsistsForItself(t *testing.T) {
	t.Parallel()
	var x Exits
	early, late, now := id.Node{1}, id.Node{2}, time.Unix(1, 0)
	x.Note(ExitReport{From: early, Waits: true}, now)
	x.Note(ExitReport{From: late, Waits: true, Patient: true}, now)
	if !x.Insists(early, now) || x.Insists(late, now) || !x.Waits(late, now) {
		t.Errorf("the waits are %v", x.waiting)
	}
	if x.Insists(early, now.Add(exitFor)) || x.Waits(late, now.Add(exitFor)) {
		t.Error("a report counts without being repeated")
	}
	if x.Note(ExitReport{From: early}, now); x.Waits(early, now) || !x.Waits(late, now) {
		t.Errorf("after one node has stopped waiting, the waits are %v", x.waiting)
	}
}
