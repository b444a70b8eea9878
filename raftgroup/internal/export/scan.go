package export

import (
	"bytes"
	"io"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/crypt"
	"github.com/copycat-replication/copycat/internal/grouppb"
	"github.com/copycat-replication/copycat/raftgroup/api"
	"github.com/copycat-replication/copycat/raftgroup/internal/grouplog"
)

// Scan passes on what a state machine would get from a stream, in the stream's order: a base, the changes,
// and last a snapshot that precedes them. It returns the first error of a callback as it is. Of an encrypted
// structure it passes on nothing.
func Scan(from io.Reader, change func([]byte) error, state func(from io.Reader, final bool) error) (api.ExportInfo, error) {
	d, err := newDecoder(from, id.Group{}, id.Node{})
	if err != nil {
		return api.ExportInfo{}, err
	}
	s := d.fork.Original
	info, hasSnapshot, baseSet, commits := InfoOf(&d.head), s.Index != 0 && s.BaseSet, s.BaseSet, s.Commits
	err = d.readLog(func(e *raftpb.Entry) error {
		if s.Encryption != nil {
			return api.ErrKeyMissing
		}
		isBase, changes := s.BaseSet && !baseSet, int(s.Commits-commits)
		baseSet, commits = s.BaseSet, s.Commits
		if changes > 0 {
			return scanBatch(e.GetData(), changes, change)
		}
		if kind, _, _ := grouplog.EntryKind(e.GetData()); !isBase || kind != grouplog.KindBase {
			return nil
		}
		var base grouppb.Base
		if err := grouplog.DecodeRecord(e.GetData(), &base); err != nil {
			return err
		}
		return state(bytes.NewReader(base.Data), false)
	})
	if s.Encryption != nil && (err == nil || err == api.ErrKeyMissing) {
		info.Encrypted, info.EncryptedKind = true, s.Encryption.Kind
		return info, nil
	}
	if err != nil || !hasSnapshot {
		return info, err
	}
	rest := &stickyReader{from: from}
	if err = state(rest, true); rest.err != nil {
		err = rest.err
	}
	return info, err
}

// scanBatch passes on the last n changes of a batch. Those before them are duplicates.
func scanBatch(data []byte, n int, change func([]byte) error) error {
	b, err := grouplog.DecodeBatch(data)
	if err != nil {
		return err
	}
	changes := grouplog.CopyPayloads(nil, &b, b.First)
	for _, c := range changes[len(changes)-n:] {
		if err := change(c); err != nil {
			return err
		}
	}
	return nil
}

// stickyReader remembers why a stream broke.
type stickyReader struct {
	from io.Reader
	err  error
}

func (r *stickyReader) Read(p []byte) (int, error) {
	n, err := r.from.Read(p)
	if err != nil && err != io.EOF {
		r.err = err
	}
	return n, err
}

// OfSnapshot returns the stream of a structure that starts from a snapshot of size bytes and has no commits.
// With a keyring it is encrypted.
func OfSnapshot(opt grouplog.Options, snapshot io.Reader, size int64, ring *api.Keyring, random crypt.Random) (io.Reader, error) {
	s := grouplog.NewState(id.Group{}, map[id.Replica]id.Node{1: {1}}, opt) // an import replaces the member
	s.Index, s.Term, s.BaseSet = 1, 1, true
	if ring != nil {
		key, err := crypt.NewKey(ring, random)
		if err == nil {
			snapshot, err = key.SealReader(snapshot, ring, s.Index, random)
		}
		if err != nil {
			return nil, err
		}
		size = crypt.SealedSize(size)
		s.Level, s.Encryption = grouplog.KindKey.Level(), &grouplog.Encryption{Keys: []grouplog.KeyUse{{Key: key}}}
	}
	head := grouplog.Marshal(&grouppb.ExportHead{State: s.Encode(), SnapshotBytes: size, LastIndex: s.Index, Options: s.Options.Encode()})
	var start bytes.Buffer
	return io.MultiReader(&start, snapshot), WriteRecord(&start, head)
}
