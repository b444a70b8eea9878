package grouplog

import (
	"math/rand/v2"
	"testing"
	"time"
)

func TestFillsMatchesTheWindow(t *testing.T) {
	t.Parallel()
	random, now := rand.New(rand.NewPCG(1, 2)), time.Unix(1, 0)
	p, ignore := Proposer{Session: 1}, func(Settlement) {}
	for step := range 20000 {
		now = now.Add(time.Second)
		switch random.IntN(12) {
		case 0, 1:
			_, n := p.Next(nil, 100)
			p.Accepted(n, now)
		case 2:
			p.Rewind()
		case 3:
			p.Expire(now, ignore)
		case 4:
			p.pop(FateCommitted, ignore)
		case 5:
			p.Ended(p.settled, true, now, func(w *Proposal) bool { return len(w.Payload)%2 == 0 }, ignore)
		case 6:
			p.Opened(2, now)
		default:
			p.Add(Proposal{Payload: make([]byte, random.IntN(60))}, now.Add(time.Duration(random.IntN(30))*time.Second))
		}
		want := 0
		for _, w := range p.window[p.sent:] {
			want += w.size()
		}
		if !p.Fills(want) || p.Fills(want+1) {
			t.Fatalf("step %d: counted %d unsent bytes, want %d", step, p.waiting, want)
		}
	}
}
