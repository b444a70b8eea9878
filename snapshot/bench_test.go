package snapshot

import (
	"bytes"
	"io"
	"testing"

	"github.com/copycat-replication/copycat/internal/vfs"
)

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

// BenchmarkReceive is what the processor does for a file that comes, on a real file system: gathered as by
// io.Copy, and by writes that lie as a transfer's frames do. It is too small to be written to the disk.
func BenchmarkReceive(b *testing.B) {
	s, err := OpenStore(Options{FS: vfs.OS{}, Dir: b.TempDir()})
	must(b, err)
	ref := makeSnap(b, s, 1, testHead(1), testBytes(4*maxChunk-1000))
	file := rawFile(b, s, 1, ref)
	for _, how := range []string{"gathered", "as it comes"} {
		b.Run(how, func(b *testing.B) {
			b.SetBytes(ref.Size)
			for b.Loop() {
				r, err := s.Receive(2, ref)
				must(b, err)
				var to io.Writer = r
				if how != "gathered" {
					to = struct{ io.Writer }{r}
				}
				_, err = io.Copy(to, struct{ io.Reader }{io.MultiReader(bytes.NewReader(file[:200]), bytes.NewReader(file[200:]))})
				must(b, err)
				must(b, r.end(true))
			}
		})
	}
}
