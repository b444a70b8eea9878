package changes

import "testing"

func TestEventIsFreedOnceRead(t *testing.T) {
	var s slots[string]
	if s.add("unwatched") != nil {
		t.Fatal("an event is kept without a reader")
	}
	fast, slow := s.open(), s.open()
	a, b, c := s.add("a"), s.add("b"), s.add("c")
	late := s.open()
	defer late.close()
	if got := fast.take(a) + fast.take(c) + slow.take(b); got != "acb" {
		t.Fatalf("read %q", got)
	}
	if a.event != "" || b.event != "" || c.event != "c" {
		t.Fatalf("kept %q, %q and %q, want only the last", a.event, b.event, c.event)
	}
	if slow.close(); c.event != "" {
		t.Error("an event is kept for a reader that has left")
	}
	for range 3 * Backlog {
		s.add("unread")
	}
	if len(s.held) > Backlog+1 {
		t.Errorf("%d events are kept for stalled readers", len(s.held))
	}
}
