package publicapi

import (
	"fmt"
	"testing"
	"time"

	"github.com/copycat-replication/copycat/internal/testing/long"
)

func noDigest(*account) []byte { return nil }

func balanceDigest(a *account) []byte { return fmt.Append(nil, a.Balance) }

func TestVoidDigestIsRenewedWithoutAChange(t *testing.T) {
	long.Medium(t)
	runBanks(t, 1, func(b banks) {
		b.pay(b.open(0, lenientBank), 100, -150)
		b.expectBalance(b.deploy(0, withDigest(lenientBank, noDigest)), -50)
		b.expectBalance(b.deploy(0, withDigest(lenientBank, balanceDigest)), -50)
		time.Sleep(2 * time.Minute)
		b.expectStopped(b.deploy(0, withDigest(strictBank, balanceDigest)))
	})
}

// That copy belongs to the version whose digest is being replaced.
func TestCopyFromBeforeTheVoidRenewsNoDigest(t *testing.T) {
	long.Medium(t)
	runBanks(t, 3, func(b banks) {
		b.pay(b.open(0, lenientBank), 100)
		b.expectBalance(b.deploy(0, lenientBank), 100)
		none := b.open(1, withDigest(lenientBank, noDigest))
		b.expectBalance(none, 100)
		b.must(none.Unsubscribe(b.ctx()))
		time.Sleep(2 * time.Minute)
		b.expectBalance(b.deploy(0, withDigest(lenientBank, balanceDigest)), 100)
	})
}

func TestCopiesWithAndWithoutADigestLeaveTheLogIdle(t *testing.T) {
	long.Medium(t)
	runBanks(t, 3, func(b banks) {
		b.pay(b.open(0, lenientBank), 100)
		b.expectBalance(b.open(1, withDigest(lenientBank, noDigest)), 100)
		b.expectBalance(b.deploy(0, lenientBank), 100)
		time.Sleep(2 * time.Minute)
		before := b.entries(bankID)
		time.Sleep(3 * time.Minute)
		if after := b.entries(bankID); after != before {
			t.Errorf("the log has grown from %d to %d entries", before, after)
		}
	})
}
