package publicapi

import (
	"errors"
	"testing"
	"testing/synctest"

	"github.com/copycat-replication/copycat"
)

// TestSendCopiesItsChange reuses one buffer, as a loop over a bufio.Scanner does.
func TestSendCopiesItsChange(t *testing.T) {
	inVirtualCluster(t, 0, func(t *testing.T, c virtualCluster) {
		far, copied := (c.leader()+1)%3, &wordList{}
		sub := c.subscribe(far, copied)
		c.isolate(far) // the changes stay pending, and are encoded again later
		buffer := make([]byte, 1)
		for _, word := range []string{"a", "b", "c"} {
			copy(buffer, word)
			c.expect(sub.Send(c.ctx(), buffer), nil)
		}
		c.expect(sub.Send(c.ctx(), nil), copycat.ErrNilProposal)
		c.Net.Heal()
		c.propose(sub, "d")
		copied.expect(t, "a", "b", "c", "d")
	})
}

// TestProposeCopiesItsChange overwrites the buffer of a pending change, as a caller does whose context has just ended.
func TestProposeCopiesItsChange(t *testing.T) {
	inVirtualCluster(t, 0, func(t *testing.T, c virtualCluster) {
		far, copied := (c.leader()+1)%3, &wordList{}
		sub := c.subscribe(far, copied)
		c.isolate(far)
		ctx, buffer, outcomes := c.ctx(), []byte("a"), make(chan error, 2)
		go func() { _, err := sub.Propose(ctx, buffer); outcomes <- err }()
		go func() { _, err := sub.ProposeInSession(ctx, 0, buffer); outcomes <- err }()
		synctest.Wait()
		copy(buffer, "b")
		c.Net.Heal()
		c.expect(errors.Join(<-outcomes, <-outcomes), nil)
		copied.expect(t, "a", "a")
	})
}
