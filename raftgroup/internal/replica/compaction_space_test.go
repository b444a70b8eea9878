package replica

import "testing"

// The stage's WAL holds four segments before entries move to the cold store.
func TestExtendedLogsEndAtThreeQuartersOfTheWAL(t *testing.T) {
	t.Parallel()
	s := newScene(t, layout{sites: "a"})
	g, _ := s.node(1).host.Replica(s.genesis.Group.Structure)
	g.host.extendedLogs.add(g)
	for g.host.extendedLogs.watched.Load() {
		if held := s.node(1).log.Stats().SegmentBytes; held > 3*s.segment {
			t.Fatalf("the replica was not told at %d bytes", held)
		}
		s.write(1, sized("a", 100<<10))
		s.pass(2 * sceneTick)
	}
	if held := s.node(1).log.Stats().SegmentBytes; held <= 3*s.segment {
		t.Errorf("the replica was told at %d bytes", held)
	}
}

// Measuring the whole log visits every group. The watch lasts for as long as the WAL has space, also on an idle node.
func TestWatchingTheWALDoesNotMeasureEveryGroup(t *testing.T) {
	t.Parallel()
	s := newScene(t, layout{sites: "a"})
	g, _ := s.node(1).host.Replica(s.genesis.Group.Structure)
	g.host.extendedLogs.add(g)
	before := g.host.logSize.Load()
	s.pass(10 * sceneTick)
	if !g.host.extendedLogs.watched.Load() {
		t.Fatal("the watch has ended")
	}
	if g.host.logSize.Load() != before {
		t.Error("a tick has measured the log of all groups")
	}
}
