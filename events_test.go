package copycat

import (
	"math"
	"slices"
	"testing"
	"time"

	engine "github.com/copycat-replication/copycat/raftgroup/api"
)

// TestEventsAreDroppedAndCounted has nobody read: the newest events stay.
func TestEventsAreDroppedAndCounted(t *testing.T) {
	t.Parallel()
	var b eventBus
	s := b.add(3)
	for i := range 10 {
		b.tell(engine.Event{Kind: EventLeaderChanged, At: time.Unix(int64(i), 0)}, "")
	}
	if s.Dropped() != 7 {
		t.Errorf("%d dropped of 10, with room for 3", s.Dropped())
	}
	var got []int64
	for range 3 {
		got = append(got, (<-s.C).At.Unix())
	}
	if !slices.Equal(got, []int64{7, 8, 9}) {
		t.Errorf("kept %v", got)
	}
	b.close()
	s.Close()
	if _, ok := <-s.C; ok {
		t.Error("something after the end")
	}
	b.tell(engine.Event{}, "")
	if _, ok := <-b.add(1).C; ok {
		t.Error("something from a node that has ended")
	}
}

// TestEventsBuffer asks for buffers that make no sense: they are brought within
// bounds. After Close, what waits can still be received.
func TestEventsBuffer(t *testing.T) {
	t.Parallel()
	var b eventBus
	for _, c := range []struct{ ask, get int }{{-1, 1}, {0, 1}, {7, 7}, {math.MaxInt, maxEvents}} {
		s := b.add(c.ask)
		if cap(s.C) != c.get {
			t.Errorf("%d asked for: %d", c.ask, cap(s.C))
		}
		b.tell(engine.Event{Kind: engine.EventLeaderChanged}, "")
		s.Close()
		s.Close()
		if _, ok := <-s.C; !ok {
			t.Error("what waited is gone")
		}
		if _, ok := <-s.C; ok {
			t.Error("closed, and goes on")
		}
	}
}
