package copycat

import "testing"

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
		c.expect(sub.Send(c.ctx(), nil), ErrNilProposal)
		c.Net.Heal()
		c.propose(sub, "d")
		copied.expect(t, "a", "b", "c", "d")
	})
}
