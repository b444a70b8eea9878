//go:build system

package integration

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"reflect"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/internal/node"
	"github.com/copycat-replication/copycat/internal/structure/backup"
	"github.com/copycat-replication/copycat/internal/testing/long"
)

func requireIs(t testing.TB, err error, want ...error) {
	t.Helper()
	for _, w := range want {
		if !errors.Is(err, w) {
			t.Fatalf("got error %v, want %v", err, w)
		}
	}
}

// openWords returns a current copy of a named structure, after adding words to it.
func openWords(t *testing.T, cc copycat.CopyCat, name string, words ...string) (*wordList, *copycat.Subscription) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	list := &wordList{}
	sub, err := copycat.SubscribeWith(ctx, cc, copycat.NamedID(name), list)
	requireIs(t, err, nil)
	for _, w := range words {
		_, err := sub.Propose(ctx, []byte(w))
		requireIs(t, err, nil)
	}
	requireIs(t, sub.ReadBarrier(ctx), nil)
	return list, sub
}

func expectWords(t *testing.T, cc copycat.CopyCat, name string, want ...string) {
	t.Helper()
	list, _ := openWords(t, cc, name)
	list.expect(t, want...)
}

func awaitNamed(t testing.TB, cc copycat.CopyCat, name, what string, cond func(copycat.StructureStatus) bool) {
	t.Helper()
	waitStatus(t, cc, what+" of "+name, func(s copycat.Status) bool {
		st, ok := structure(s, copycat.NamedID(name).String())
		return ok && cond(st)
	})
}

func takeBackup(t *testing.T, cc copycat.CopyCat, opt copycat.BackupOptions) ([]byte, copycat.BackupInfo) {
	t.Helper()
	var out bytes.Buffer
	written, err := copycat.Backup(t.Context(), cc, &out, opt)
	requireIs(t, err, nil)
	read, err := copycat.VerifyBackup(t.Context(), bytes.NewReader(out.Bytes()), copycat.RestoreOptions{})
	requireIs(t, err, nil)
	if !reflect.DeepEqual(read, written) || read.Bytes != int64(out.Len()) {
		t.Fatalf("wrote %d bytes, %+v, and read %+v", out.Len(), written, read)
	}
	return out.Bytes(), written
}

func startRestored(t *testing.T, data []byte, cfg *copycat.Config) copycat.CopyCat {
	t.Helper()
	var err error
	if s := simulationOf(t); s != nil {
		dir := s.directory(cfg.CopyCatDataDir)
		target := backup.Target{Clock: node.SystemClock{}, FS: dir.disk, Cold: dir.cold, Dir: cfg.CopyCatDataDir}
		_, err = backup.Restore(t.Context(), bytes.NewReader(data), target, backup.RestoreOptions{})
	} else {
		_, err = copycat.Restore(t.Context(), bytes.NewReader(data), cfg.CopyCatDataDir, copycat.RestoreOptions{})
	}
	requireIs(t, err, nil)
	return start(t, cfg)
}

// sampleNode holds the structures of the golden backup: one with a snapshot, a log tail and live sessions,
// one with only a log and no subscriber, and one that was never used.
func sampleNode(t *testing.T) copycat.CopyCat {
	cfg := testConfig(t, "old")
	cfg.SnapshotEntries = 3
	cc := start(t, cfg)
	openWords(t, cc, "snapshot", "a", "b", "c")
	awaitNamed(t, cc, "snapshot", "a snapshot", func(s copycat.StructureStatus) bool { return s.Snapshot > 0 })
	openWords(t, cc, "snapshot", "d")
	_, sub := openWords(t, cc, "log", "x", "y")
	requireIs(t, sub.Unsubscribe(t.Context()), nil)
	requireIs(t, cc.AlterDataStructure(t.Context(), copycat.NamedID("log"), copycat.WithVoters(1), copycat.WithPinnedDataCenters("old")), nil)
	requireIs(t, cc.CreateDataStructure(t.Context(), copycat.NamedID("unused"), copycat.WithVoters(5)), nil)
	return cc
}

func expectSample(t *testing.T, cc copycat.CopyCat) {
	t.Helper()
	all, err := cc.DataStructures(t.Context())
	requireIs(t, err, nil)
	options := map[copycat.ID]string{}
	for _, d := range all {
		options[d.ID] = fmt.Sprint(d.Options.Voters, d.Options.PinnedDataCenters, d.Options.SnapshotEntries)
	}
	if want := (map[copycat.ID]string{*copycat.NamedID("snapshot"): "3 [] 3", *copycat.NamedID("log"): "1 [old] 3", *copycat.NamedID("unused"): "5 [] 3"}); !reflect.DeepEqual(options, want) {
		t.Fatalf("the catalog has %v, want %v", options, want)
	}
	expectWords(t, cc, "snapshot", "a", "b", "c", "d")
	expectWords(t, cc, "log", "x", "y")
	expectWords(t, cc, "unused")
}

// positionedWords is a durable state machine that has stored a position.
type positionedWords struct {
	wordList
	stored copycat.Position
}

func (p *positionedWords) AppliedPosition() (copycat.Position, error) { return p.stored, nil }
func (p *positionedWords) HasOwnData() (bool, error)                  { return false, nil }
func (p *positionedWords) SavePosition(copycat.Position) error        { return nil }

func TestBackupRestoresASeparateCluster(t *testing.T) {
	t.Parallel()
	original := sampleNode(t)
	_, sub := openWords(t, original, "snapshot")
	var last copycat.BackupProgress
	backup, _ := takeBackup(t, original, copycat.BackupOptions{Progress: func(p copycat.BackupProgress) { last = p }})
	if want := (copycat.BackupProgress{Bytes: int64(len(backup)), Structures: 3, Total: 3, Fraction: 1}); last != want {
		t.Errorf("the last progress is %+v, want %+v", last, want)
	}
	restored := startRestored(t, backup, testConfig(t, "new", original.Status().GossipAddress))
	waitStatus(t, restored, "the original's refusal", func(s copycat.Status) bool { return s.WrongCluster != nil })
	expectSample(t, restored)
	_, err := restored.Subscribe(copycat.NamedID("snapshot"), &positionedWords{stored: sub.Position()})
	requireIs(t, err, copycat.ErrForeignPosition)

	openWords(t, restored, "log", "z")
	openWords(t, restored, "later", "new")
	expectWords(t, original, "log", "x", "y")
	if nodes := original.Status().Nodes; len(nodes) != 1 {
		t.Errorf("the original knows %+v", nodes)
	}
	second, _ := takeBackup(t, restored, copycat.BackupOptions{})
	expectWords(t, startRestored(t, second, testConfig(t, "new")), "log", "x", "y", "z")
}

func TestBackupSelectionAndFailures(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		ctx, cc := t.Context(), start(t, testConfig(t, "dc"))
		if _, info := takeBackup(t, cc, copycat.BackupOptions{}); len(info.Structures) != 0 {
			t.Errorf("an empty cluster has %+v", info)
		}
		var ids []copycat.ID
		for _, name := range []string{"a", "b", "c"} {
			openWords(t, cc, name, strings.Repeat("x", 512<<10)) // too large to be prefetched
			ids = append(ids, *copycat.NamedID(name))
		}
		slices.SortFunc(ids, func(a, b copycat.ID) int { return bytes.Compare(a[:], b[:]) })
		for _, opt := range []copycat.BackupOptions{{Structures: []copycat.ID{ids[0], ids[0]}}, {Exclude: ids[1:]}} {
			if _, info := takeBackup(t, cc, opt); len(info.Structures) != 1 || info.Structures[0].ID != ids[0] {
				t.Errorf("%+v selects %+v", opt, info)
			}
		}
		fails := func(ctx context.Context, opt copycat.BackupOptions, want ...error) {
			t.Helper()
			var out bytes.Buffer
			_, err := copycat.Backup(ctx, cc, &out, opt)
			if requireIs(t, err, want...); out.Len() > 0 {
				_, err = copycat.VerifyBackup(t.Context(), &out, copycat.RestoreOptions{})
				requireIs(t, err, copycat.ErrBackupIncomplete)
			}
		}
		once := func(f func()) func(copycat.BackupProgress) {
			f = sync.OnceFunc(f)
			return func(copycat.BackupProgress) { f() }
		}
		deleting := func(s copycat.ID) func(copycat.BackupProgress) {
			return once(func() { requireIs(t, cc.DeleteDataStructure(ctx, &s), nil) })
		}
		fails(ctx, copycat.BackupOptions{Structures: []copycat.ID{*copycat.NamedID("typo")}}, copycat.ErrUnknownStructure)
		fails(ctx, copycat.BackupOptions{Structures: []copycat.ID{{}}}, copycat.ErrMalformedID)
		fails(ctx, copycat.BackupOptions{QuorumTimeout: -1}, copycat.ErrConfig)
		canceled, cancel := context.WithCancel(ctx)
		fails(canceled, copycat.BackupOptions{Progress: once(cancel)}, context.Canceled)
		fails(ctx, copycat.BackupOptions{Structures: ids, Progress: deleting(ids[2])}, copycat.ErrBackupIncomplete, copycat.ErrDeleted)
		if _, info := takeBackup(t, cc, copycat.BackupOptions{Progress: deleting(ids[1])}); len(info.Structures) != 1 || !slices.Equal(info.Deleted, ids[1:2]) {
			t.Errorf("with a deletion: %+v", info)
		}
		r, w := io.Pipe()
		requireIs(t, r.Close(), nil)
		_, err := copycat.Backup(ctx, cc, w, copycat.BackupOptions{})
		requireIs(t, err, copycat.ErrBackupIncomplete, io.ErrClosedPipe)
		_, err = copycat.Backup(ctx, nil, io.Discard, copycat.BackupOptions{})
		requireIs(t, err, errors.ErrUnsupported)
		cc.Shutdown()
		fails(ctx, copycat.BackupOptions{}, copycat.ErrClosed)
	})
}

// The structure is only on other nodes. Its source stops in the middle, and later its quorum is lost.
func TestBackupWhileNodesFail(t *testing.T) {
	long.Only(t)
	t.Parallel()
	simulate(t, func(t *testing.T) {
		var nodes []copycat.CopyCat
		var peers []string
		for _, dc := range []string{"near", "b", "c", "d", "e", "near"} {
			cfg := testConfig(t, dc, peers...)
			cfg.SnapshotBandwidth, cfg.NonVoting = 256<<10, len(nodes) == 5
			nodes = append(nodes, start(t, cfg))
			peers = []string{nodes[0].Status().GossipAddress}
		}
		client := nodes[5]
		waitStatus(t, nodes[0], "five catalog voters", func(s copycat.Status) bool { return len(s.Structures) == 1 && hasVoters(s.Structures[0], 5) })
		requireIs(t, nodes[0].CreateDataStructure(t.Context(), copycat.NamedID("s"), copycat.WithPinnedDataCenters("near", "b", "c")), nil)
		awaitNamed(t, nodes[0], "s", "three voters", func(s copycat.StructureStatus) bool { return hasVoters(s, 3) })
		words := slices.Repeat([]string{strings.Repeat(rand.Text(), 10_000)}, 5)
		openWords(t, nodes[1], "s", words...)

		backup, info := takeBackup(t, client, copycat.BackupOptions{Progress: func(copycat.BackupProgress) { nodes[0].Shutdown() }})
		if info.Bytes < info.Structures[0].Bytes+200<<10 {
			t.Errorf("the copy did not start over: %+v", info)
		}
		expectWords(t, startRestored(t, backup, testConfig(t, "new")), "s", words...)

		nodes[1].Shutdown()
		takeBackup(t, client, copycat.BackupOptions{Exclude: []copycat.ID{*copycat.NamedID("s")}})
		_, err := copycat.Backup(t.Context(), client, io.Discard, copycat.BackupOptions{QuorumTimeout: 8 * time.Second})
		requireIs(t, err, copycat.ErrBackupIncomplete, copycat.ErrNoQuorum)
		t.Log(err)
		requireIs(t, restoreAs(t, client, backup, "s", "copy"), copycat.ErrConfig)
	})
}
