package archive

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/catalog"
	"github.com/copycat-replication/copycat/internal/grouppb"
	"github.com/copycat-replication/copycat/internal/structure/backup"
	"github.com/copycat-replication/copycat/internal/structure/backupfile"
	"github.com/copycat-replication/copycat/raftgroup"
)

// readAhead is how much of a backup is fetched at a time. An object is read once for all its extents in there.
const readAhead = 16 << 20

// writeBackup writes the structures as a backup. Each section is a base, with the archived entries inserted between
// its log and its snapshot.
func (t *timeline) writeBackup(ctx context.Context, to io.Writer, moment time.Time, finalLevel uint32, structures []*structure) error {
	cluster, err := id.ParseCluster(clusterOf(t.name))
	if err != nil {
		return err
	}
	f, counts := &feed{t: t}, make([]int, len(structures))
	for i, s := range structures {
		before := len(f.pieces)
		f.addBase(s.Base, 0, s.Base.Bytes-s.Base.Snapshot)
		for _, e := range s.Log {
			f.pieces = append(f.pieces, piece{extent: e, after: s.Base.Index})
		}
		f.addBase(s.Base, s.Base.Bytes-s.Base.Snapshot, s.Base.Bytes)
		counts[i] = len(f.pieces) - before
	}
	out := backupfile.NewWriter(to, backupfile.Header{Cluster: cluster, Began: moment.UnixNano(), Structures: uint32(len(structures))}, nil)
	for i, s := range structures {
		export, err := t.withHead(&section{ctx: ctx, feed: f, left: counts[i]}, s)
		if err == nil {
			export, err = backup.WithLabel(export, catalog.Label{Name: s.Name, Kind: s.Kind}, finalLevel)
		}
		if err == nil {
			err = out.Section(s.ID, s.Base.Bytes+s.logBytes(), export)
		}
		if err != nil {
			return err
		}
	}
	return out.Finish()
}

// withHead replaces the head of a base by one that includes the archived entries.
func (t *timeline) withHead(export io.Reader, s *structure) (io.Reader, error) {
	head, err := readHead(export)
	if err == nil {
		head.LastIndex, head.Commits, head.LogBytes, head.Options = s.Head.Index, s.Head.Commits, head.LogBytes+s.logBytes(), new(grouppb.Options)
		err = malformed(head.Options.Unmarshal(s.Head.Options))
	}
	if errors.Is(err, raftgroup.ErrMalformedExport) {
		return nil, corrupt(t.name+data+s.Base.part(0), "%w", err)
	} else if err != nil {
		return nil, err
	}
	record, err := head.Marshal()
	return io.MultiReader(bytes.NewReader(binary.LittleEndian.AppendUint32(nil, uint32(len(record)))), bytes.NewReader(record), export), err
}

// malformed marks a fault in an export's head, as opposed to a failure to read it.
func malformed(err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("%w: %w", raftgroup.ErrMalformedExport, err)
}

// readHead reads the first record of an export.
func readHead(export io.Reader) (*grouppb.ExportHead, error) {
	var record bytes.Buffer
	_, err := io.CopyN(&record, export, 4)
	if err == nil {
		_, err = io.CopyN(&record, export, min(int64(binary.LittleEndian.Uint32(record.Next(4))), maxContent))
	}
	if err == io.EOF {
		return nil, malformed(io.ErrUnexpectedEOF)
	} else if err != nil {
		return nil, err
	}
	head := new(grouppb.ExportHead)
	return head, malformed(head.Unmarshal(record.Bytes()))
}

// piece is a part of a section.
type piece struct {
	extent
	after uint64 // the base has the entries up to here; zero for a part of the base
}

// feed delivers the pieces of a backup in order.
type feed struct {
	t      *timeline
	pieces []piece
	loaded int // the first pieces have their bytes
}

func (f *feed) addBase(b *base, from, to int64) {
	for from < to {
		size := min(to-from, partSize-from%partSize)
		f.pieces = append(f.pieces, piece{extent: extent{Object: b.part(from / partSize), Offset: int(from % partSize), Size: int(size)}})
		from += size
	}
}

func (f *feed) next(ctx context.Context) ([]byte, error) {
	if f.loaded == 0 {
		if err := f.load(ctx); err != nil {
			return nil, err
		}
	}
	p := f.pieces[0]
	f.pieces[0] = piece{}
	f.pieces, f.loaded = f.pieces[1:], f.loaded-1
	// A base that was taken beside the rounds can end inside an extent.
	for index := p.First; p.after > 0 && index <= p.after && len(p.entries) >= 4; index++ {
		p.entries = p.entries[min(4+uint64(binary.LittleEndian.Uint32(p.entries)), uint64(len(p.entries))):]
	}
	return p.entries, nil
}

func (f *feed) load(ctx context.Context) error {
	byObject, n := map[string][]*piece{}, 0
	var order []string
	for size := 0; n < len(f.pieces) && size < readAhead; n++ {
		p := &f.pieces[n]
		if p.Object == "" {
			continue
		}
		if byObject[p.Object] == nil {
			order = append(order, p.Object)
		}
		byObject[p.Object], size = append(byObject[p.Object], p), size+p.Size
	}
	reads, ctx := errgroup.WithContext(ctx)
	reads.SetLimit(parallelReads)
	for _, object := range order {
		reads.Go(func() error { return f.t.fill(ctx, object, byObject[object]) })
	}
	if err := reads.Wait(); err != nil {
		return err
	}
	f.loaded = n
	return nil
}

// fill gives pieces their bytes from one data object.
func (t *timeline) fill(ctx context.Context, object string, pieces []*piece) error {
	name := t.name + data + object
	if _, _, ok := cutNumber(object); !ok || strings.ContainsAny(object, `/\`) {
		return corrupt(name, "its name is invalid")
	}
	content, _, err := t.get(ctx, name)
	if err != nil {
		return err
	}
	for _, p := range pieces {
		if p.Offset > len(content)-p.Size {
			return corrupt(name, "it ends too early")
		}
		p.entries = content[p.Offset:][:p.Size]
		if p.Size < len(content)/2 { // so that the rest can be freed
			p.entries = bytes.Clone(p.entries)
		}
	}
	return nil
}

// section reads the next pieces of a feed.
type section struct {
	ctx  context.Context
	feed *feed
	left int
	rest []byte
}

func (s *section) Read(p []byte) (int, error) {
	for len(s.rest) == 0 {
		if s.left == 0 {
			return 0, io.EOF
		}
		var err error
		if s.rest, err = s.feed.next(s.ctx); err != nil {
			return 0, err
		}
		s.left--
	}
	n := copy(p, s.rest)
	s.rest = s.rest[n:]
	return n, nil
}
