package wal

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"math"
	"os"
	"path/filepath"
	"runtime/debug"
	"slices"
	"syscall"

	"github.com/dgraph-io/badger/v4"
	"github.com/dgraph-io/badger/v4/fb"
	"github.com/dgraph-io/badger/v4/pb"
	"github.com/dgraph-io/badger/v4/table"
	"github.com/dgraph-io/badger/v4/y"
	"google.golang.org/protobuf/proto"
)

// contain makes an error of a panic in a call of Badger, and of a page that its memory maps do not
// get from the disk. Badger believes what it reads there. The caller defers the result.
// What panics in its own goroutines nobody can contain: see checkBadger.
func contain(doing string, err *error) func() {
	before := debug.SetPanicOnFault(true)
	return func() {
		debug.SetPanicOnFault(before)
		switch r := recover().(type) {
		case nil:
		case interface{ Addr() uintptr }: // of a fault: see debug.SetPanicOnFault
			*err = fmt.Errorf("badger: %s: a page of a memory map: %w: panic: %v", doing, syscall.EIO, r)
		default:
			*err = fmt.Errorf("badger: %s: panic: %v", doing, r)
		}
	}
}

// contained runs f under contain.
func contained(doing string, f func() error) (err error) {
	defer contain(doing, &err)()
	return f()
}

// removeEmptyLogs removes the files that Badger had made for its logs, and not given their
// size, when the process ended: nothing is in them, and it does not open while they are there.
func removeEmptyLogs(dir string) error {
	files, err := os.ReadDir(dir)
	for _, f := range files {
		if ext := filepath.Ext(f.Name()); ext != ".mem" && ext != ".vlog" {
			continue
		}
		if st, err := f.Info(); err != nil {
			return err
		} else if st.Size() > 0 {
			continue
		}
		if err := os.Remove(filepath.Join(dir, f.Name())); err != nil {
			return err
		}
	}
	return err
}

var errTable = errors.New("badger: table is cut off or damaged")

// checkBadger reads what Badger reads in goroutines of its own while it opens a
// database: a table that was cut off, or whose last bytes have rotten, would be the
// end of the process. A directory without a database is fine. It returns the files of the tables.
func checkBadger(dir string) (tables []string, _ error) {
	f, err := os.Open(filepath.Join(dir, badger.ManifestFilename))
	if errors.Is(err, fs.ErrNotExist) {
		files, _ := os.ReadDir(dir) // what it cannot list, Badger does not open
		if slices.ContainsFunc(files, isTable) {
			return nil, fmt.Errorf("badger: there are tables, which it would remove: %w", err)
		}
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	manifest, _, err := badger.ReplayManifestFile(f, 0, badger.DefaultOptions(dir))
	if err != nil { // Badger calls a file that the disk refuses one with a bad magic: so read it, and ask once more
		if _, err = os.ReadFile(f.Name()); err == nil {
			_, err = f.Seek(0, io.SeekStart)
		}
		if err == nil {
			manifest, _, err = badger.ReplayManifestFile(f, 0, badger.DefaultOptions(dir))
		}
	}
	if err := errors.Join(err, f.Close()); err != nil {
		return nil, fmt.Errorf("badger: manifest: %w", err)
	}
	for id := range manifest.Tables {
		name := table.NewFilename(id, dir)
		if _, err := checkTable(name, 1); err != nil {
			return nil, err
		}
		tables = append(tables, name)
	}
	return tables, nil
}

func isTable(f fs.DirEntry) bool { return filepath.Ext(f.Name()) == ".sst" }

// allBlocks makes checkTable verify a whole table.
const allBlocks = math.MaxInt

// checkTable verifies a table's index and so many of its last blocks, and returns its size. A table ends with its
// index, the index's length (4 bytes, big endian like all of them), a checksum and
// that one's length; a block with its checksum and that one's length.
func checkTable(name string, blocks int) (size int64, _ error) {
	f, err := os.Open(name)
	if err != nil {
		return 0, err
	}
	defer f.Close()
	st, err := f.Stat()
	if err != nil {
		return 0, err
	}
	b := tableEnd{f: f, end: st.Size(), name: name}
	sum := b.checksum()
	index := b.take(b.length())
	if b.verify(index, sum); b.err != nil {
		return 0, b.err
	}
	if len(index) == 0 || fb.GetRootAsTableIndex(index, 0).OffsetsLength() == 0 {
		return 0, fmt.Errorf("%w: %s: no blocks", errTable, name)
	}
	offsets := fb.GetRootAsTableIndex(index, 0)
	var block fb.BlockOffset
	var data []byte
	for i := max(offsets.OffsetsLength()-blocks, 0); i < offsets.OffsetsLength() && b.err == nil; i++ {
		offsets.Offsets(&block, i)
		data = slices.Grow(data[:0], int(block.Len()))[:block.Len()]
		if _, err := f.ReadAt(data, int64(block.Offset())); err != nil { // forward, so that the system reads ahead
			return 0, err
		}
		b.f, b.end = bytes.NewReader(data), int64(len(data))
		sum = b.checksum()
		b.verify(data[:b.end], sum)
	}
	return st.Size(), b.err
}

// tableEnd reads a table or a block backwards, from end.
type tableEnd struct {
	f    io.ReaderAt
	name string
	end  int64
	err  error // of whatever came first
}

func (b *tableEnd) fail(format string, args ...any) {
	if b.err == nil {
		b.err = fmt.Errorf("%w: %s: %s", errTable, b.name, fmt.Sprintf(format, args...))
	}
}

// take returns the last n bytes before end.
func (b *tableEnd) take(n int64) []byte {
	if n < 0 || n > b.end {
		b.fail("%d bytes before offset %d", n, b.end)
	}
	if b.err != nil {
		return nil
	}
	p := make([]byte, n)
	if _, err := b.f.ReadAt(p, b.end-n); err != nil {
		b.err = err
		return nil
	}
	b.end -= n
	return p
}

func (b *tableEnd) length() int64 {
	if p := b.take(4); p != nil {
		return int64(binary.BigEndian.Uint32(p))
	}
	return 0
}

func (b *tableEnd) checksum() *pb.Checksum {
	sum := new(pb.Checksum)
	if err := proto.Unmarshal(b.take(b.length()), sum); err != nil {
		b.fail("checksum: %v", err)
	}
	return sum
}

func (b *tableEnd) verify(data []byte, sum *pb.Checksum) {
	if b.err != nil {
		return
	}
	if err := y.VerifyChecksum(data, sum); err != nil {
		b.fail("%v", err)
	}
}
