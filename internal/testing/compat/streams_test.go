//go:build system

package compat

import (
	"bytes"
	"context"
	"math"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/internal/grouppb"
	"github.com/copycat-replication/copycat/internal/testing/modelrig"
	"github.com/copycat-replication/copycat/internal/vfs"
	"github.com/copycat-replication/copycat/raftgroup"
	"github.com/copycat-replication/copycat/snapshot"
	"github.com/copycat-replication/copycat/wal"
	"google.golang.org/protobuf/encoding/protowire"
)

// streamContents is what testdata/streams has printed for one structure.
type streamContents struct {
	Snapshot uint64   // the commits in the snapshot
	Changes  []string // all, also those in the snapshot
}

// TestReleasedStreamsOpenWhole expects every change after the empty snapshot, and every change of the structure whose
// poll was open. It appends a change, and expects the same after a restart.
func TestReleasedStreamsOpenWhole(t *testing.T) {
	forEachFixture(t, "0.8", "-streams", func(t *testing.T, fixture string) {
		dir, stored := unpack(t, fixture), reported[map[string]*streamContents](t, fixture)
		for range 2 {
			verifyAndAppendStreams(t, dir, stored)
		}
	})
}

func verifyAndAppendStreams(t *testing.T, dir string, stored map[string]*streamContents) {
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	cc := startNode(t, dir)
	defer cc.Shutdown()
	for name, contents := range stored {
		var got, want journal
		for i := contents.Snapshot; i < uint64(len(contents.Changes)); i++ {
			want.Apply(i+1, [][]byte{[]byte(contents.Changes[i])})
		}
		sub := modelrig.Must(cc.Subscribe(copycat.NamedID(name), &got))(t)
		must(t, sub.ReadBarrier(ctx))
		if len(want.data) == 0 || !bytes.Equal(got.data, want.data) {
			t.Fatalf("%s has %q, want %q", name, got.data, want.data)
		}
		const added = "after the upgrade"
		modelrig.Must(sub.Propose(ctx, []byte(added)))(t)
		contents.Changes = append(contents.Changes, added)
		must(t, sub.Unsubscribe(ctx))
	}
	must(t, cc.WaitHealthy(ctx))
	if quarantined := cc.Status().SetAside; len(quarantined) > 0 {
		t.Errorf("quarantined: %v", quarantined)
	}
}

// TestStreamsFixtureHasEmptySnapshotAndPoll keeps the test above meaningful.
func TestStreamsFixtureHasEmptySnapshotAndPoll(t *testing.T) {
	forEachFixture(t, "0.8", "-streams", func(t *testing.T, fixture string) {
		dir := unpack(t, fixture)
		stream := readStoredReplica(t, dir, "stream")
		if commits := stream.record.Snapshot.Commits; commits == 0 || commits != reported[map[string]streamContents](t, fixture)["stream"].Snapshot {
			t.Fatalf("the stream's snapshot has %d commits, which differs from the manifest", commits)
		}
		if size := stream.snapshotUserSize(t, dir); size != 0 {
			t.Errorf("the stream's snapshot has %d bytes of state", size)
		}
		if writerOf(fixture).Level >= 6 { // polls and their stateless announcements ended with release 0.13
			return
		}
		if !slices.ContainsFunc(stream.announcements, hasField(statelessField)) {
			t.Errorf("no announcement in the stream's log is stateless: %v", stream.announcements)
		}

		polled := readStoredReplica(t, dir, "polled")
		if polled.record.Snapshot.Index != 0 || len(polled.announcements) > 0 {
			t.Errorf("the poll has ended with a snapshot: %v", polled.announcements)
		}
		hasPoll := slices.ContainsFunc(polled.requests, hasField(pollField))
		hasAnswer := slices.ContainsFunc(polled.requests, hasField(emptyAnswerField))
		if !hasPoll || !hasAnswer {
			t.Errorf("the log lacks a poll or an answer to it: %v", polled.requests)
		}
	})
}

// storedReplica is what a data directory holds about a structure's snapshots.
type storedReplica struct {
	number        uint64 // of its group in the WAL
	record        raftgroup.ReplicaRecord
	requests      [][]byte // each an encoded grouppb.SnapshotRequest
	announcements [][]byte // each an encoded grouppb.SnapshotAnnounce
}

// These fields are reserved in group.proto, so the generated code skips them.
const statelessField, pollField, emptyAnswerField protowire.Number = 4, 4, 5

func hasField(want protowire.Number) func(message []byte) bool {
	return func(message []byte) bool {
		for {
			number, _, size := protowire.ConsumeField(message)
			if size < 0 || number == want {
				return size >= 0
			}
			message = message[size:]
		}
	}
}

func readStoredReplica(t *testing.T, dir, name string) storedReplica {
	log := modelrig.Must(wal.Open(wal.Options{FS: vfs.OS{}, Dir: filepath.ToSlash(filepath.Join(dir, "wal"))}))(t)
	defer func() { must(t, log.Close()) }()
	for _, group := range log.Groups() {
		r := storedReplica{number: group.Group, record: modelrig.Must(raftgroup.DecodeReplica(group.Meta))(t)}
		if r.record.Group.Structure != *copycat.NamedID(name) {
			continue
		}
		for _, entry := range modelrig.Must(log.Entries(group.Group, group.Compacted.Index+1, group.LastIndex+1, math.MaxUint64))(t) {
			r.add(t, entry.GetData())
		}
		return r
	}
	t.Fatalf("the WAL has no replica of %s", name)
	return storedReplica{}
}

// add decodes an entry of the stored format, which package grouplog describes.
func (r *storedReplica) add(t *testing.T, entry []byte) {
	const headerSize, kindRequest, kindAnnounce = 12, 6, 7
	if len(entry) < headerSize {
		return
	}
	switch kind, body := entry[1], entry[headerSize:]; kind {
	case kindRequest:
		must(t, new(grouppb.SnapshotRequest).Unmarshal(body))
		r.requests = append(r.requests, body)
	case kindAnnounce:
		must(t, new(grouppb.SnapshotAnnounce).Unmarshal(body))
		r.announcements = append(r.announcements, body)
	}
}

func (r *storedReplica) snapshotUserSize(t *testing.T, dir string) int64 {
	store := modelrig.Must(snapshot.OpenStore(snapshot.Options{FS: vfs.OS{}, Dir: filepath.ToSlash(filepath.Join(dir, "snapshots"))}))(t)
	defer func() { must(t, store.Close()) }()
	refs := modelrig.Must(store.List(r.number))(t)
	if len(refs) != 1 {
		t.Fatalf("the replica has the snapshots %v, want one", refs)
	}
	file := modelrig.Must(store.Open(r.number, refs[0]))(t)
	defer func() { must(t, file.Close()) }()
	return file.UserSize()
}
