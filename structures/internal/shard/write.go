package shard

import (
	"cmp"
	"slices"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/internal/structure/kvpb"
	pb "github.com/copycat-replication/copycat/internal/structure/shardedpb"
	"github.com/copycat-replication/copycat/internal/structure/shardset"
	"github.com/copycat-replication/copycat/structures/internal/base"
	"github.com/copycat-replication/copycat/structures/internal/kvstate"
)

// Outcome is the result of a command.
type Outcome struct {
	Code              pb.Code
	Existed, Replayed bool
	Revision          uint64
}

// Keys returns the keys that a write changes or depends on.
func Keys(w *pb.Write) [][]byte {
	keys := make([][]byte, 0, len(w.Writes)+len(w.Revisions)+len(w.Existing))
	for _, change := range w.Writes {
		keys = append(keys, change.Key)
	}
	for _, condition := range w.Revisions {
		keys = append(keys, condition.Key)
	}
	return append(keys, w.Existing...)
}

// WritePoint returns the point that all keys of a write share. ok is false if there is none.
func WritePoint(w *pb.Write) (point uint64, ok bool) {
	for _, key := range Keys(w) {
		p := shardset.Point(string(key))
		if ok && p != point {
			return 0, false
		}
		point, ok = p, true
	}
	return point, ok
}

// unsupported reports a kind of write that could not follow its keys to another shard.
func unsupported(w *kvpb.Write) bool { return w.Session || w.Type == kvpb.Write_DELETE_RANGE }

func (m *Machine) write(c copycat.Commit, w *pb.Write) Outcome {
	point, ok := WritePoint(w)
	if !ok || slices.ContainsFunc(w.Writes, unsupported) {
		return Outcome{Code: pb.Code_MALFORMED}
	}
	if code := m.locate(point); code != pb.Code_OK {
		return Outcome{Code: code}
	}
	if first := m.receipts.find(point, w.Token); first != nil {
		if first.Fingerprint != w.Fingerprint {
			return Outcome{Code: pb.Code_TOKEN_REUSED}
		}
		out := outcomeOf(first)
		out.Replayed = true
		return out
	}
	if w.Token != 0 && m.receipts.len() >= base.MaxRememberedKeys {
		return Outcome{Code: pb.Code_FULL}
	}
	if m.awaitsHold(w) {
		return Outcome{Code: pb.Code_MOVING}
	}
	r := pb.Receipt{Point: point, Token: w.Token, Fingerprint: w.Fingerprint, Conflict: true}
	if !slices.ContainsFunc(w.Existing, func(key []byte) bool { return m.data.Entries.Get(string(key)) == kvstate.Absent }) {
		out := m.data.Execute(c, &kvpb.Command{Writes: w.Writes, Keys: w.Revisions})
		r.Conflict, r.Revision, r.Existed = !out.Applied, out.Revision, out.Previous != kvstate.Absent
	}
	if w.Token != 0 {
		r.Until = windowEnd(c.Time, cmp.Or(time.Duration(w.Window), base.DefaultWindow))
		m.receipts.add(r, c.Time)
	}
	return outcomeOf(&r)
}

func outcomeOf(r *pb.Receipt) Outcome {
	if r.Conflict {
		return Outcome{Code: pb.Code_CONFLICT}
	}
	return Outcome{Revision: r.Revision, Existed: r.Existed}
}
