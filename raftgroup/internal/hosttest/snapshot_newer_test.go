package hosttest_test

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"hash/crc32"
	"io"
	"testing"
	"testing/synctest"
	"time"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/grouppb"
	"github.com/copycat-replication/copycat/raftgroup"
)

// TestSnapshotOfANewerVersion: a replica that is sent one says so by the error that users know,
// follows the log meanwhile, and takes the next snapshot that it can read.
func TestSnapshotOfANewerVersion(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		l := newLagging(t, 1)
		l.net.onFetch(func(ctx context.Context, to id.Node, req grouppb.FetchRequest) (io.ReadCloser, error) {
			in, err := l.net.open(ctx, t, to, req)
			if err != nil || req.Ref.Commits >= 200 {
				return in, err
			}
			header := make([]byte, 20) // as snapshot/doc.go has it
			if _, err := io.ReadFull(in, header); err != nil {
				return nil, errors.Join(err, in.Close())
			}
			header[8]++
			binary.LittleEndian.PutUint32(header[16:], crc32.Checksum(header[:16], crc32.MakeTable(crc32.Castagnoli)))
			return stream{io.MultiReader(bytes.NewReader(header), in), in}, nil
		})
		l.moveOn("a")
		l.Wait(time.Minute, "the error, and all changes", func() bool {
			st := l.behind.Host.Groups()[0]
			return errors.Is(st.LastError, raftgroup.ErrNewerFormat) && st.Commits == 140
		})
		l.moveOn("b")
		l.Wait(time.Minute, "the next snapshot", func() bool { return l.snap(2) == l.snap(0) })
	})
}
