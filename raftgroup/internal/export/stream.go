// Package export defines the stream that carries one structure in a backup, and builds a replica from it.
//
// A stream is a grouppb.ExportHead, the log entries after the snapshot, and the snapshot's bytes. The head
// and each entry are preceded by a 32-bit length. The log comes first because compaction must wait for
// it, while an open snapshot file outlives its removal. Checksums and versioning are the container's job.
package export

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"slices"

	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/grouppb"
	"github.com/copycat-replication/copycat/raftgroup/api"
	"github.com/copycat-replication/copycat/raftgroup/internal/grouplog"
	"github.com/copycat-replication/copycat/raftgroup/internal/raftcodec"
	"github.com/copycat-replication/copycat/snapshot"
)

const (
	// maxRecord bounds the head and each entry.
	maxRecord = snapshot.MaxState + 1<<20
	// batchBytes is how much of the log is read or written at a time.
	batchBytes = 256 << 10
)

// ErrMalformed means that a stream contradicts itself.
var ErrMalformed = errors.New("malformed export")

// InfoOf summarizes a head.
func InfoOf(h *grouppb.ExportHead) api.ExportInfo {
	return api.ExportInfo{Commits: h.Commits, Options: api.DecodeOptions(h.Options), Bytes: h.SnapshotBytes + h.LogBytes}
}

// WriteRecord writes data with its length.
func WriteRecord(w io.Writer, data []byte) error {
	if _, err := w.Write(binary.LittleEndian.AppendUint32(nil, uint32(len(data)))); err != nil {
		return err
	}
	_, err := w.Write(data)
	return err
}

// ReadRecord reads what WriteRecord wrote into buf, which grows only as the bytes arrive.
func ReadRecord(r io.Reader, buf *bytes.Buffer) error {
	buf.Reset()
	if err := copyExactly(buf, r, 4); err != nil {
		return err
	}
	size := binary.LittleEndian.Uint32(buf.Next(4))
	if size > maxRecord {
		return fmt.Errorf("%w: record of %d bytes", ErrMalformed, size)
	}
	return copyExactly(buf, r, int64(size))
}

func copyExactly(w io.Writer, r io.Reader, n int64) error {
	if _, err := io.CopyN(w, r, n); err != io.EOF {
		return err
	}
	return fmt.Errorf("%w: it ends too early", ErrMalformed)
}

// WriteLog writes the entries from first to last.
func WriteLog(w io.Writer, log grouplog.EntryReader, first, last uint64) error {
	for first <= last {
		entries, err := log.ReadEntries(first, last+1, batchBytes)
		if err != nil {
			return err
		}
		if err := WriteEntries(w, entries); err != nil {
			return err
		}
		first += uint64(len(entries))
	}
	return nil
}

// WriteEntries writes each entry as a record.
func WriteEntries(w io.Writer, entries []*raftpb.Entry) (err error) {
	var data []byte
	for _, e := range entries {
		if data, err = (proto.MarshalOptions{}).MarshalAppend(data[:0], e); err != nil {
			return err
		}
		if err := WriteRecord(w, data); err != nil {
			return err
		}
	}
	return nil
}

// decoder reads a stream, and checks that a replica could apply it.
type decoder struct {
	from io.Reader
	buf  bytes.Buffer
	head grouppb.ExportHead
	fork grouplog.Fork
	keys []api.KeyID // that were active so far
}

// newDecoder reads the head. The history is rewritten for a sole replica on node.
func newDecoder(from io.Reader, group id.Group, node id.Node) (*decoder, error) {
	d := &decoder{from: from}
	if err := ReadRecord(from, &d.buf); err != nil {
		return nil, err
	}
	if err := d.head.Unmarshal(d.buf.Bytes()); err != nil {
		return nil, malformed(err)
	}
	s, err := grouplog.DecodeState(group, d.head.State)
	if err != nil {
		return nil, malformed(err)
	}
	if err := errors.Join(s.Options.Check(), InfoOf(&d.head).Options.Check()); err != nil {
		return nil, malformed(err)
	}
	if size := d.head.SnapshotBytes; size < 0 || s.Index == 0 && size > 0 || s.Index > d.head.LastIndex {
		return nil, fmt.Errorf("%w: snapshot of %d bytes at entry %d of %d", ErrMalformed, size, s.Index, d.head.LastIndex)
	}
	d.fork = grouplog.Fork{Original: s, Node: node}
	return d, nil
}

// readLog passes each rewritten entry to add. Its data is valid only during that call.
func (d *decoder) readLog(add func(*raftpb.Entry) error) error {
	s := d.fork.Original
	for d.noteKey(); s.Index < d.head.LastIndex; d.noteKey() {
		if err := ReadRecord(d.from, &d.buf); err != nil {
			return err
		}
		e, err := raftcodec.DecodeEntry(d.buf.Bytes())
		if err != nil {
			return malformed(err)
		}
		if e.GetTerm() < max(s.Term, 1) {
			return fmt.Errorf("%w: term %d after term %d", ErrMalformed, e.GetTerm(), s.Term)
		}
		if e, err = d.fork.Rewrite(e); err != nil {
			return malformed(err)
		}
		if err := add(e); err != nil {
			return err
		}
	}
	if s.Commits != d.head.Commits || s.Deleted {
		return fmt.Errorf("%w: the log has %d of %d commits, deleted: %t", ErrMalformed, s.Commits, d.head.Commits, s.Deleted)
	}
	return nil
}

func (d *decoder) noteKey() {
	if e := d.fork.Original.Encryption; e != nil && !slices.Contains(d.keys, e.Active().ID) {
		d.keys = append(d.keys, e.Active().ID)
	}
}

// info is complete after readLog.
func (d *decoder) info() api.ExportInfo {
	info := InfoOf(&d.head)
	info.Keys = d.keys
	return info
}

// readSnapshot copies the rest of the stream.
func (d *decoder) readSnapshot(w io.Writer) error {
	n, err := io.Copy(w, d.from)
	if err == nil && n != d.head.SnapshotBytes {
		return fmt.Errorf("%w: snapshot of %d bytes instead of %d", ErrMalformed, n, d.head.SnapshotBytes)
	}
	return err
}

func malformed(err error) error {
	if errors.Is(err, grouplog.ErrNewerFormat) {
		return err
	}
	return fmt.Errorf("%w: %w", ErrMalformed, err)
}

// Verify makes every check of Import and stores nothing.
func Verify(from io.Reader, s id.Structure) (api.ExportInfo, error) {
	d, err := newDecoder(from, id.Group{Structure: s}, id.Node{})
	if err != nil {
		return api.ExportInfo{}, err
	}
	if err := d.readLog(func(*raftpb.Entry) error { return nil }); err != nil {
		return api.ExportInfo{}, err
	}
	return d.info(), d.readSnapshot(io.Discard)
}
