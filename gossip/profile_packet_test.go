package gossip

import "testing"

// A full packet crosses a path with the least MTU of IPv6 in one piece, and the largest delta fits into it.
func TestPacketSize(t *testing.T) {
	t.Parallel()
	const headers, checksum = 40 + 8, 5         // IPv6 and UDP; memberlist's, which it does not count
	const own = 2 + len(label) + 29 + 2 + 2 + 1 // label, encryption, a compound message, its part's length and type
	for _, p := range []Profile{LAN, WAN, Local} {
		if size := p.memberlist().UDPBufferSize; size+headers+checksum > 1280 || size < maxRelaySize+own {
			t.Errorf("%v: packets of %d bytes", p, size)
		}
	}
}
