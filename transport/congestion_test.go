package transport

import (
	"strings"
	"testing"
	"time"
)

// A script has one character per sample: . clean, l a loss, q a loss behind a full queue, r more retransmissions for the same loss.
func TestLossyLink(t *testing.T) {
	t.Parallel()
	rare := "l" + strings.Repeat(".", cleanSamples)
	for script, want := range map[string]bool{"..l...l..l": true, "lll": true, "l..l....": false, "q.q.q.q": false, "lrrrrr": false, rare + rare + rare: false} {
		var c congestion
		s, lossy := tcpSample{minRTT: 30 * time.Millisecond}, false
		for _, step := range script {
			if s.rtt = s.minRTT; step == 'q' {
				s.rtt *= 2
			}
			if step != '.' {
				s.retransmits++
			}
			if step == 'l' || step == 'q' {
				s.threshold++
			}
			lossy = lossy || c.isLossy(s)
		}
		if lossy != want {
			t.Errorf("%s: lossy: %t", script, lossy)
		}
	}
}
