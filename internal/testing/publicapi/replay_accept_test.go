package publicapi

import (
	"testing"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/internal/testing/long"
)

// The old copies outvote the new one, so the log ends in a round without a digest. The difference at the round before
// that one must still count.
func TestBlueGreenDeployIsAcceptedByOneMoreRestart(t *testing.T) {
	long.Medium(t)
	runBanks(t, 3, func(b banks) {
		blue := []*bankCopy{b.open(0, lenientBank), b.open(1, lenientBank)}
		b.expectBalance(blue[1], 0)
		b.pay(blue[0], 100, -150)
		time.Sleep(70 * time.Second)
		green := b.open(2, strictBank, copycat.WithAcceptReplay())
		b.expectBalance(green, 100)
		time.Sleep(10 * time.Second)
		for _, bank := range blue {
			b.must(bank.Unsubscribe(b.ctx()))
		}
		b.pay(green, 1)
		time.Sleep(70 * time.Second)

		b.expectBalance(b.deploy(2, strictBank, copycat.WithAcceptReplay()), 101)
		time.Sleep(10 * time.Second)
		b.expectBalance(b.deploy(2, strictBank), 101)
		if b.diverged(2) {
			t.Error("the only copy is reported as diverged")
		}
	})
}
