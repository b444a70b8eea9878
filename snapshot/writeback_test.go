package snapshot

import "testing"

// The piece that is awaited shares no page with the one that was just started, wherever
// a transfer has resumed; and less than two pieces are not awaited yet.
func TestWriteBackPiecesShareNoPage(t *testing.T) {
	t.Parallel()
	f, err := newMem(t).Create("/data/f")
	must(t, err)
	defer f.Close()
	const largestPage = 64 << 10
	for _, resumed := range []int64{0, writeBackPiece + 77} {
		w := writeBack{awaited: resumed, started: resumed}
		for end := resumed; end < 9*writeBackPiece; end += chunkHeader + maxChunk {
			must(t, w.grown(f, end))
			if w.awaited != resumed && w.awaited%largestPage != 0 || end-w.awaited >= 2*writeBackPiece {
				t.Fatalf("written from %d to %d, and awaited up to %d", resumed, end, w.awaited)
			}
		}
	}
}
