package shard

import (
	"bytes"
	"slices"
	"strings"

	"github.com/copycat-replication/copycat/internal/structure/kvpb"
	pb "github.com/copycat-replication/copycat/internal/structure/shardedpb"
	"github.com/copycat-replication/copycat/internal/structure/shardset"
	"github.com/copycat-replication/copycat/structures/internal/kvstate"
)

// List answers with the first entries under a prefix whose keys are above after. It includes the frozen
// ones, which [Listing] discards if the destination has taken them over.
func (m *Machine) List(prefix, after string, limit int) *pb.Response {
	start := max(prefix, after+"\x00")
	var entries []*kvpb.Entry
	copied := 0 // bytes of values, less the last entry, which may only show that there are more
	for key, record := range m.data.Entries.Ascend(kvstate.Span{Start: start}) {
		if len(entries) > limit || copied >= maxResponseBytes || !strings.HasPrefix(key, prefix) {
			break
		}
		if n := len(entries); n > 0 {
			copied += len(entries[n-1].Value)
		}
		entries = append(entries, record.Store(&kvpb.Entry{Key: []byte(key)}))
	}
	for _, e := range m.outbox.entries {
		if key := string(e.Key); key >= start && strings.HasPrefix(key, prefix) {
			entries = append(entries, e)
		}
	}
	slices.SortFunc(entries, byKey)
	n := 0
	for size := 0; n < min(limit, len(entries)) && size < maxResponseBytes; n++ {
		size += entries[n].Size()
	}
	if slices.ContainsFunc(entries[:n], isHeld) {
		return &pb.Response{Code: pb.Code_MOVING, Head: m.Head()}
	}
	return &pb.Response{Entries: entries[:n], More: n < len(entries), Head: m.Head()}
}

func byKey(a, b *kvpb.Entry) int { return bytes.Compare(a.Key, b.Key) }

// Short returns the indexes of the answers to List that end before the page does, and may be continued.
func Short(answers []*pb.Response, limit int) (short []int) {
	var entries []*kvpb.Entry
	for _, r := range answers {
		entries = append(entries, r.Entries...)
	}
	slices.SortFunc(entries, byKey)
	for i, r := range answers {
		if n := len(r.Entries); r.More && n > 0 && (len(entries) < limit || byKey(r.Entries[n-1], entries[limit-1]) < 0) {
			if r.Size() >= maxResponseBytes {
				continue // the page will be shorter than the limit
			}
			short = append(short, i)
		}
	}
	return short
}

// Listing merges the shards' answers to List into a page.
type Listing struct {
	// Shards is how many shards the answers so far say there are.
	Shards uint32

	entries []*kvpb.Entry
	bound   string // the entries are complete up to this key; empty: to the end
}

// Add takes the answers in shard order. A shard that may be receiving keys must be asked only after all
// earlier ones have answered.
func (l *Listing) Add(r *pb.Response) {
	if received := r.Head.GetReceived(); len(received) > 0 {
		l.entries = slices.DeleteFunc(l.entries, func(e *kvpb.Entry) bool { return Arrived(received, shardset.Point(string(e.Key))) })
	}
	l.entries, l.Shards = append(l.entries, r.Entries...), max(l.Shards, r.Head.GetShards())
	if r.More && len(r.Entries) > 0 {
		if last := string(r.Entries[len(r.Entries)-1].Key); l.bound == "" || last < l.bound {
			l.bound = last
		}
	}
}

// Page returns up to limit entries in key order, and the key to continue after, if any.
func (l *Listing) Page(limit int) (entries []*kvpb.Entry, next string) {
	l.entries = slices.DeleteFunc(l.entries, func(e *kvpb.Entry) bool { return l.bound != "" && string(e.Key) > l.bound })
	slices.SortFunc(l.entries, byKey)
	if len(l.entries) > limit {
		return l.entries[:limit], string(l.entries[limit-1].Key)
	}
	return l.entries, l.bound
}
