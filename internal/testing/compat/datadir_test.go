//go:build system

package compat

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"context"
	"crypto/sha256"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/internal/testing/released"
	"github.com/copycat-replication/copycat/internal/vfs"
	"github.com/copycat-replication/copycat/wal"
)

// forEachRelease runs a test on each release's fixture, which it names without an extension.
func forEachRelease(t *testing.T, test func(t *testing.T, fixture string)) {
	forEachFixture(t, "0.1", "", test)
}

// forEachFixture runs a test on the fixtures with a suffix, which the releases have from first on.
func forEachFixture(t *testing.T, first, suffix string, test func(t *testing.T, fixture string)) {
	forFixturesOf(t, released.Since(first), suffix, test)
}

func forFixturesOf(t *testing.T, releases []released.Release, suffix string, test func(t *testing.T, fixture string)) {
	t.Parallel()
	for _, release := range releases {
		t.Run(release.Number, func(t *testing.T) {
			t.Parallel()
			fixture := "testdata/" + release.Short + suffix
			defer claim(fixture)()
			test(t, fixture)
		})
	}
}

// writerOf returns the release that has written a fixture.
func writerOf(fixture string) released.Release {
	return released.All[slices.IndexFunc(released.All, func(r released.Release) bool { return strings.Contains(fixture, r.Short) })]
}

// claims has a lock for each fixture. Two copies of one have the same node ID, so the second would refuse to start.
var claims = struct {
	sync.Mutex
	locks map[string]*sync.Mutex
}{locks: make(map[string]*sync.Mutex)}

func claim(fixture string) (release func()) {
	claims.Lock()
	if claims.locks[fixture] == nil {
		claims.locks[fixture] = new(sync.Mutex)
	}
	lock := claims.locks[fixture]
	claims.Unlock()
	lock.Lock()
	return lock.Unlock
}

// manifest is what the release reported to be in its data directory.
type manifest struct {
	NodeID, ClusterID string
	Structures        []structure
	Deleted           []copycat.ID
}

type structure struct {
	Name        string
	ID          copycat.ID
	Incarnation string
	Options     copycat.Options
	Commits     uint64
	SHA256      string
}

// TestReleasedDataDirOpensWhole opens a release's directory, appends to each structure, and
// opens it again.
func TestReleasedDataDirOpensWhole(t *testing.T) { forEachRelease(t, opensWhole) }

func opensWhole(t *testing.T, fixture string) {
	dir := unpack(t, fixture)
	text, err := os.ReadFile(fixture + ".json")
	must(t, err)
	var want manifest
	must(t, json.Unmarshal(text, &want))
	if len(want.Structures) == 0 || len(want.Deleted) == 0 {
		t.Fatalf("the manifest is incomplete: %+v", want)
	}
	for range 2 {
		want.Structures = verifyAndAppend(t, dir, want)
	}
}

// verifyAndAppend compares a data directory with its manifest, then commits a change to each
// structure. It returns what the structures hold afterwards.
func verifyAndAppend(t *testing.T, dir string, want manifest) []structure {
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	cc, err := copycat.NewCopyCat(&copycat.Config{CopyCatDataDir: dir, DataCenter: "Berlin", Profile: copycat.Local})
	must(t, err)
	defer cc.Shutdown()

	listed, err := cc.DataStructures(ctx)
	must(t, err)
	if len(listed) != len(want.Structures) {
		t.Fatalf("the catalog lists %+v, want %+v", listed, want.Structures)
	}
	var after []structure
	for i, d := range listed {
		j := &journal{}
		sub, err := cc.Subscribe(&d.ID, j)
		must(t, err)
		must(t, sub.ReadBarrier(ctx))
		describe := func() structure {
			return structure{
				Name: want.Structures[i].Name, ID: d.ID, Incarnation: d.Incarnation.String(), Options: d.Options,
				Commits: j.last, SHA256: fmt.Sprintf("%x", sha256.Sum256(j.data)),
			}
		}
		if diff := cmp.Diff(want.Structures[i], describe()); diff != "" {
			t.Errorf("%s (-stored +read):\n%s", want.Structures[i].Name, diff)
		}
		if replica, _ := cc.DataStructureStatus(&d.ID); !cmp.Equal(replica.Options, d.Options) || replica.LastError != nil {
			t.Errorf("%s: the replica has options %+v and error %v", want.Structures[i].Name, replica.Options, replica.LastError)
		}
		_, err = sub.Propose(ctx, []byte("after the upgrade"))
		must(t, err)
		must(t, sub.Unsubscribe(ctx))
		after = append(after, describe())
	}
	for _, id := range want.Deleted {
		if _, err := cc.Subscribe(&id, &journal{}); !errors.Is(err, copycat.ErrDeleted) {
			t.Errorf("subscribing to the deleted %s: %v", id, err)
		}
	}

	must(t, cc.WaitHealthy(ctx))
	s := cc.Status()
	if s.NodeID != want.NodeID || s.ClusterID != want.ClusterID {
		t.Errorf("node %s of cluster %s, want %s of %s", s.NodeID, s.ClusterID, want.NodeID, want.ClusterID)
	}
	critical := func(c copycat.Condition) bool { return c.Severity == copycat.SeverityCritical }
	if s.Storage != nil || len(s.SetAside)+len(s.Superseded) > 0 || slices.ContainsFunc(s.Conditions, critical) {
		t.Errorf("storage %v, quarantined %v, superseded %v, conditions %v", s.Storage, s.SetAside, s.Superseded, s.Conditions)
	}
	return after
}

// TestFixtureHasEveryFormat keeps the test above meaningful.
func TestFixtureHasEveryFormat(t *testing.T) { forEachRelease(t, hasEveryFormat) }

func hasEveryFormat(t *testing.T, fixture string) {
	dir := unpack(t, fixture)
	files, err := filepath.Glob(filepath.Join(dir, "snapshots", "*", "*.snap"))
	must(t, err)
	majors := make(map[uint16]int)
	for _, name := range files {
		data, err := os.ReadFile(name)
		must(t, err)
		majors[binary.LittleEndian.Uint16(data[8:])]++
	}
	if fixture == "testdata/67dcd3a" && majors[1] < 1 || majors[2] < 2 { // the catalog's is of version 2
		t.Errorf("snapshot files by major version: %v", majors)
	}
	log, err := wal.Open(wal.Options{FS: vfs.OS{}, Dir: filepath.ToSlash(filepath.Join(dir, "wal"))})
	must(t, err)
	defer func() { must(t, log.Close()) }()
	if s := log.Stats(); s.ColdEntries == 0 || s.SegmentBytes == 0 || len(log.Damages()) > 0 {
		t.Errorf("log: %+v, corruption: %v", s, log.Damages())
	}
	for _, r := range log.ColdRanges() {
		must(t, log.VerifyCold(r.Group))
	}
}

// unpack extracts a fixture into a new directory.
func unpack(t *testing.T, fixture string) string {
	t.Helper()
	packed, err := os.ReadFile(fixture + ".tar.gz")
	must(t, err)
	plain, err := gzip.NewReader(bytes.NewReader(packed))
	must(t, err)
	dir, archive := t.TempDir(), tar.NewReader(plain)
	for {
		h, err := archive.Next()
		if errors.Is(err, io.EOF) {
			return dir
		}
		must(t, err)
		name, mode := filepath.Join(dir, filepath.FromSlash(h.Name)), h.FileInfo().Mode()
		if mode.IsDir() {
			must(t, os.MkdirAll(name, mode.Perm()))
			continue
		}
		f, err := os.OpenFile(name, os.O_WRONLY|os.O_CREATE|os.O_EXCL, mode.Perm())
		must(t, err)
		_, err = io.Copy(f, archive)
		must(t, errors.Join(err, f.Close()))
	}
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// journal is the state machine of testdata/writer: all changes, each after its number and length.
type journal struct {
	data []byte
	last uint64
}

func (j *journal) Apply(first uint64, changes [][]byte) []any {
	for i, c := range changes {
		j.last = first + uint64(i)
		j.data = binary.AppendUvarint(j.data, j.last)
		j.data = append(binary.AppendUvarint(j.data, uint64(len(c))), c...)
	}
	return nil
}

func (j *journal) Capture() (func(io.Writer) error, error) {
	data := j.data
	return func(w io.Writer) error { _, err := w.Write(data); return err }, nil
}

// Restore also finds the last number, because no change may follow the snapshot.
func (j *journal) Restore(from io.Reader) (err error) {
	if j.data, err = io.ReadAll(from); err != nil {
		return err
	}
	for rest := bytes.NewBuffer(j.data); rest.Len() > 0; {
		if j.last, err = binary.ReadUvarint(rest); err != nil {
			return err
		}
		size, err := binary.ReadUvarint(rest)
		if err != nil {
			return err
		}
		rest.Next(int(size))
	}
	return nil
}
