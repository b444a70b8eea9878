//go:build system

package integration

import (
	"bytes"
	"encoding/binary"
	"errors"
	"flag"
	"hash/crc32"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"testing/iotest"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/internal/node"
	"github.com/copycat-replication/copycat/internal/node/disk/stores"
	"github.com/copycat-replication/copycat/internal/structure/backup"
	"github.com/copycat-replication/copycat/internal/structure/backupfile"
	"github.com/copycat-replication/copycat/internal/testing/long"
	"github.com/copycat-replication/copycat/internal/testing/memfs"
	"github.com/copycat-replication/copycat/internal/vfs"
	"github.com/copycat-replication/copycat/wal"
)

var goldenBackupTo = flag.String("write-backup", "", "write a golden backup of the current format to this file")

func goldenBackup(t testing.TB) []byte {
	data, err := os.ReadFile("testdata/v1.backup")
	requireIs(t, err, nil)
	return data
}

func restoreAs(t *testing.T, cc copycat.CopyCat, backup []byte, name, as string) error {
	_, err := copycat.RestoreStructure(t.Context(), cc, bytes.NewReader(backup), copycat.NamedID(as), copycat.RestoreOptions{Structures: []copycat.ID{*copycat.NamedID(name)}})
	return err
}

func TestGoldenBackup(t *testing.T) {
	if *goldenBackupTo != "" {
		data, _ := takeBackup(t, sampleNode(t), copycat.BackupOptions{})
		requireIs(t, os.WriteFile(*goldenBackupTo, data, 0o600), nil)
	}
	t.Parallel()
	expectSample(t, startRestored(t, goldenBackup(t), testConfig(t, "dc")))
}

func TestRestoreRefusesEveryTruncationAndBitFlip(t *testing.T) {
	t.Parallel()
	good := goldenBackup(t)
	verify := func(data []byte) error {
		_, err := copycat.VerifyBackup(t.Context(), bytes.NewReader(data), copycat.RestoreOptions{})
		return err
	}
	for i := range good {
		flipped := slices.Clone(good)
		flipped[i] ^= 1 << (i % 8)
		requireIs(t, verify(good[:i]), copycat.ErrBackupCorrupt)
		requireIs(t, verify(flipped), copycat.ErrBackupCorrupt)
	}
	requireIs(t, verify(slices.Concat(good, good)), copycat.ErrBackupCorrupt)
	good[8]++
	binary.LittleEndian.PutUint32(good[12:], crc32.Checksum(good[:12], crc32.MakeTable(crc32.Castagnoli)))
	requireIs(t, verify(good), copycat.ErrNewerFormat)
}

// FuzzBackupSection puts arbitrary content behind valid checksums, first in an abandoned section.
func FuzzBackupSection(f *testing.F) {
	r, err := backupfile.NewReader(f.Context(), bytes.NewReader(goldenBackup(f)), nil)
	requireIs(f, err, nil)
	for _, err := r.Next(); err == nil; _, err = r.Next() {
		section, err := io.ReadAll(r)
		requireIs(f, err, nil)
		f.Add(section)
		f.Add(section[:len(section)/2])
	}
	f.Fuzz(func(t *testing.T, section []byte) {
		var file bytes.Buffer
		w := backupfile.NewWriter(&file, backupfile.Header{Structures: 1}, nil)
		requireIs(t, w.Section(copycat.ID{1}, 0, io.MultiReader(bytes.NewReader(section), iotest.ErrReader(io.ErrUnexpectedEOF))), io.ErrUnexpectedEOF)
		requireIs(t, errors.Join(w.Section(copycat.ID{1}, 0, bytes.NewReader(section)), w.Finish()), nil)
		if info, err := copycat.VerifyBackup(t.Context(), &file, copycat.RestoreOptions{}); len(info.Structures) != 1 && !errors.Is(err, copycat.ErrNewerFormat) {
			requireIs(t, err, copycat.ErrBackupCorrupt)
		}
	})
}

func TestRestoreLeavesTheTargetAsItWas(t *testing.T) {
	t.Parallel()
	good, parent := goldenBackup(t), t.TempDir()
	restore := func(data []byte, dir string, only ...copycat.ID) error {
		_, err := copycat.Restore(t.Context(), bytes.NewReader(data), dir, copycat.RestoreOptions{Structures: only})
		return err
	}
	requireIs(t, restore(good[:len(good)-1], filepath.Join(parent, "new")), copycat.ErrBackupCorrupt)
	requireIs(t, restore(good, parent, *copycat.NamedID("log"), *copycat.NamedID("typo")), copycat.ErrUnknownStructure)
	requireIs(t, restore(good, ""), copycat.ErrConfig)
	if left, err := os.ReadDir(parent); err != nil || len(left) > 0 {
		t.Fatalf("left %v, %v", left, err)
	}
	for _, name := range []string{"notes.txt", "node.json", "wal", "wal/segment"} {
		dir := t.TempDir()
		file := filepath.Join(dir, name)
		requireIs(t, errors.Join(os.MkdirAll(filepath.Dir(file), 0o700), os.WriteFile(file, nil, 0o600)), nil)
		requireIs(t, restore(good, dir), copycat.ErrNotEmpty)
		_, err := os.Stat(file)
		requireIs(t, err, nil)
		_, err = os.Stat(filepath.Join(dir, "LOCK"))
		requireIs(t, err, fs.ErrNotExist)
	}
}

func restoreInMemory(t *testing.T, disk *memfs.FS) error {
	_, err := backup.Restore(t.Context(), bytes.NewReader(goldenBackup(t)), backup.Target{Clock: node.SystemClock{}, FS: disk, Cold: wal.NewMemCold(), Dir: "/data"}, backup.RestoreOptions{})
	return err
}

// expectSampleOn returns the error of a node that does not start on disk.
func expectSampleOn(t *testing.T, disk *memfs.FS) error {
	cfg := testConfig(t, "dc")
	cfg.CopyCatDataDir = "/data"
	cc, err := startIn(t, cfg, node.Environment{FS: disk, Cold: wal.NewMemCold()})
	if err == nil {
		defer cc.Shutdown()
		expectSample(t, cc)
	}
	return err
}

func TestRestoreCrashesAtEveryStep(t *testing.T) {
	long.Only(t)
	t.Parallel()
	simulate(t, func(t *testing.T) {
		var mu sync.Mutex
		var crashes []*memfs.FS
		disk := memfs.New()
		disk.SetFault(func(memfs.Op, string, int64, int64) error {
			mu.Lock()
			defer mu.Unlock()
			crashes = append(crashes, disk.Crash(uint64(len(crashes))), disk.CrashClone(memfs.KeepAll))
			return nil
		})
		requireIs(t, restoreInMemory(t, disk), nil)
		requireIs(t, expectSampleOn(t, disk.CrashClone(memfs.LoseAll)), nil)
		for i, crashed := range crashes {
			names, _ := crashed.List("/data") // it may not exist
			if slices.Contains(names, "node.json") {
				requireIs(t, expectSampleOn(t, crashed), nil)
				continue
			}
			if slices.Contains(names, "wal") {
				requireIs(t, expectSampleOn(t, crashed), copycat.ErrDataDir)
			}
			if requireIs(t, restoreInMemory(t, crashed), nil); i%31 == 0 {
				requireIs(t, expectSampleOn(t, crashed), nil)
			}
		}
	})
}

func TestRestoreOnAFullDisk(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		for allowed := int64(0); ; allowed++ {
			var writes atomic.Int64
			disk := memfs.New()
			disk.SetFault(func(op memfs.Op, _ string, _, _ int64) error {
				if op == memfs.OpWrite && writes.Add(1) > allowed {
					return vfs.ErrNoSpace
				}
				return nil
			})
			err := restoreInMemory(t, disk)
			if disk.SetFault(nil); err == nil {
				requireIs(t, expectSampleOn(t, disk), nil)
				return
			}
			requireIs(t, err, copycat.ErrDiskFull)
			if left, err := disk.List("/"); err != nil || len(left) > 0 {
				t.Fatalf("after %d writes, left %v, %v", allowed, disk, err)
			}
		}
	})
}

func TestRestoreStructure(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		good, cfg := goldenBackup(t), testConfig(t, "dc")
		cc := start(t, cfg)
		requireIs(t, restoreAs(t, cc, good[:len(good)-1], "snapshot", "copy"), copycat.ErrBackupCorrupt)
		requireIs(t, restoreAs(t, cc, good, "typo", "copy"), copycat.ErrUnknownStructure)
		_, err := copycat.RestoreStructure(t.Context(), cc, bytes.NewReader(good), copycat.NamedID("copy"), copycat.RestoreOptions{})
		requireIs(t, err, copycat.ErrConfig)
		create := sync.OnceFunc(func() { openWords(t, cc, "copy", "first") })
		_, err = copycat.RestoreStructure(t.Context(), cc, bytes.NewReader(good), copycat.NamedID("copy"), copycat.RestoreOptions{
			Structures: []copycat.ID{*copycat.NamedID("snapshot")}, Progress: func(copycat.BackupProgress) { create() },
		})
		requireIs(t, err, copycat.ErrExists)
		requireIs(t, restoreAs(t, cc, good, "snapshot", "copy"), copycat.ErrExists)
		expectWords(t, cc, "copy", "first")
		if files, err := partOf[stores.Stores](t, cc, "stores").Snapshots.Groups(); err != nil || len(files) > 0 || len(partOf[stores.Stores](t, cc, "stores").Log.Groups()) != 2 {
			t.Fatalf("left snapshots %v and logs %v, %v", files, partOf[stores.Stores](t, cc, "stores").Log.Groups(), err)
		}

		requireIs(t, cc.DeleteDataStructure(t.Context(), copycat.NamedID("copy")), nil)
		requireIs(t, restoreAs(t, cc, good, "snapshot", "copy"), nil)
		openWords(t, cc, "copy", "e")
		cc.Shutdown()
		expectWords(t, start(t, cfg), "copy", "a", "b", "c", "d", "e")
	})
}

func TestRestoreManyStructures(t *testing.T) {
	long.Only(t)
	t.Parallel()
	simulate(t, func(t *testing.T) {
		const many = 1500
		r, err := backupfile.NewReader(t.Context(), bytes.NewReader(goldenBackup(t)), nil)
		requireIs(t, err, nil)
		for s := (copycat.ID{}); s != *copycat.NamedID("log"); {
			s, err = r.Next()
			requireIs(t, err, nil)
		}
		section, err := io.ReadAll(r)
		requireIs(t, err, nil)
		var file bytes.Buffer
		w := backupfile.NewWriter(&file, backupfile.Header{Structures: many}, nil)
		for i := range many {
			requireIs(t, w.Section(*copycat.NamedID(strconv.Itoa(i)), 0, bytes.NewReader(section)), nil)
		}
		requireIs(t, w.Finish(), nil)
		cc := startRestored(t, file.Bytes(), testConfig(t, "old"))
		expectWords(t, cc, strconv.Itoa(many-1), "x", "y")
		_, info := takeBackup(t, cc, copycat.BackupOptions{})
		if whole := slices.DeleteFunc(info.Structures, func(s copycat.BackupStructure) bool { return s.Commits != 2 }); len(whole) != many {
			t.Errorf("the next backup has %d of %d structures", len(whole), many)
		}
	})
}

// Structures without subscribers spread from the restored node, and then outlive it.
func TestRestoredStructuresGrow(t *testing.T) {
	long.Only(t)
	t.Parallel()
	simulate(t, func(t *testing.T) {
		first := startRestored(t, goldenBackup(t), testConfig(t, "new"))
		requireIs(t, first.WaitHealthy(t.Context()), nil)
		pinned := start(t, testConfig(t, "old", first.Status().GossipAddress))
		third := start(t, testConfig(t, "third", first.Status().GossipAddress))
		awaitNamed(t, pinned, "log", "the move", func(s copycat.StructureStatus) bool { return hasVoters(s, 1) && s.Leader == pinned.Status().NodeID })
		awaitNamed(t, third, "snapshot", "three voters", func(s copycat.StructureStatus) bool { return hasVoters(s, 3) })
		requireIs(t, restoreAs(t, first, goldenBackup(t), "snapshot", "copy"), nil)
		requireIs(t, first.WaitHealthy(t.Context()), nil)
		first.Shutdown()
		expectWords(t, third, "snapshot", "a", "b", "c", "d")
		expectWords(t, third, "copy", "a", "b", "c", "d")
		expectWords(t, pinned, "log", "x", "y")
	})
}
