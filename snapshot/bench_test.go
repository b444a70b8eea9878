package snapshot

import "testing"

// BenchmarkVerify is the cost of a file's CRCs and checksum, which its maker, each receiver and each reader pay.
func BenchmarkVerify(b *testing.B) {
	s := openStore(b, newMem(b))
	ref := makeSnap(b, s, 1, testHead(1), testBytes(16<<20))
	b.SetBytes(ref.Size)
	b.ReportAllocs()
	for b.Loop() {
		must(b, s.Verify(1, ref))
	}
}
