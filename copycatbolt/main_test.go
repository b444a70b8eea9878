package copycatbolt

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"testing"
	"time"

	bolt "go.etcd.io/bbolt"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/copycattest"
	"github.com/copycat-replication/copycat/internal/testing/testenv"
)

func TestMain(m *testing.M) {
	if runtime.GOOS == "windows" {
		fmt.Println("skipped: copycatbolt does not run on Windows")
		return
	}
	if spec := os.Getenv(childVariable); spec != "" {
		fmt.Fprintln(os.Stderr, runChild(spec))
		os.Exit(1)
	}
	os.Exit(testenv.Run(m))
}

const testName = "test"

var (
	testID      = copycat.NamedID(testName)
	itemsBucket = []byte("items")
	errRefused  = errors.New("refused")
)

// op appends Value and Pad zero bytes to the value of Key, and takes a sequence number. It is not idempotent, so a change
// that was applied twice shows. Then says what happens after the write.
type op struct {
	Key, Value string
	Pad        int    `json:",omitzero"`
	Then       string `json:",omitzero"`
}

type opResult struct {
	Sequence uint64
	Previous []byte
}

type testDB = DB[op, opResult]

func applyOp(tx *Tx, o op, _ copycat.Commit) (r opResult, err error) {
	items, err := tx.CreateBucketIfNotExists(itemsBucket)
	if err != nil {
		return r, err
	}
	if r.Sequence, err = items.NextSequence(); err != nil {
		return r, err
	}
	r.Previous = items.Get([]byte(o.Key))
	if err := items.Put([]byte(o.Key), append([]byte(string(r.Previous)+o.Value), make([]byte, o.Pad)...)); err != nil {
		return r, err
	}
	switch o.Then {
	case "reject":
		return r, errRefused
	case "panic":
		panic("boom")
	case "nil bucket":
		return r, tx.Bucket([]byte("missing")).Put([]byte("k"), []byte("v"))
	}
	return r, nil
}

func check(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func wantError(t testing.TB, err error, wanted ...error) {
	t.Helper()
	for _, w := range wanted {
		if !errors.Is(err, w) {
			t.Fatalf("got %v, want %v", err, w)
		}
	}
}

func tempPath(t testing.TB) string { return filepath.Join(t.TempDir(), "test.db") }

func within(t testing.TB, d time.Duration) context.Context {
	ctx, cancel := context.WithTimeout(t.Context(), d)
	t.Cleanup(cancel)
	return ctx
}

func await(t testing.TB, what string, holds func() bool) {
	t.Helper()
	for limit := time.Now().Add(3 * time.Minute); !holds(); time.Sleep(10 * time.Millisecond) {
		if time.Now().After(limit) {
			t.Fatalf("waiting for %s", what)
		}
	}
}

func tryOpen(t testing.TB, cc copycat.CopyCat, path string, opts ...Option) error {
	db, err := Open(within(t, time.Minute), cc, testName, path, applyOp, opts...)
	if err == nil {
		check(t, db.Close(t.Context()))
	}
	return err
}

func mustOpen(t testing.TB, cc copycat.CopyCat, path string, opts ...Option) *testDB {
	t.Helper()
	return openWith(t, cc, path, applyOp, opts...)
}

func openWith[C, R any](t testing.TB, cc copycat.CopyCat, path string, apply Apply[C, R], opts ...Option) *DB[C, R] {
	t.Helper()
	db, err := Open(within(t, 3*time.Minute), cc, testName, path, apply, opts...)
	check(t, err)
	t.Cleanup(func() { _ = db.Close(t.Context()) }) // that context has ended
	return db
}

func propose(t testing.TB, db *testDB, key, value string) opResult {
	t.Helper()
	r, err := db.Propose(within(t, time.Minute), op{Key: key, Value: value})
	check(t, err)
	return r
}

// dump lists a database without MetaBucket and without padding at the end of a value. It shares no code with the snapshots.
func dump(tx *bolt.Tx) string {
	var list func(*bolt.Bucket) string
	list = func(b *bolt.Bucket) string {
		var parts []string
		_ = b.ForEach(func(k, v []byte) error {
			if child := b.Bucket(k); child == nil {
				parts = append(parts, fmt.Sprintf("%s=%s", k, bytes.TrimRight(v, "\x00")))
			} else if string(k) != MetaBucket {
				parts = append(parts, fmt.Sprintf("%s#%d{%s}", k, child.Sequence(), list(child)))
			}
			return nil
		})
		return strings.Join(parts, " ")
	}
	return list(tx.Cursor().Bucket())
}

func contentOf(t testing.TB, db viewer, level copycat.ReadLevel) (content string) {
	t.Helper()
	check(t, db.View(within(t, 3*time.Minute), level, func(tx *bolt.Tx) error {
		content = dump(tx)
		return nil
	}))
	return content
}

func wantContent[V viewer](t testing.TB, want string, dbs ...V) {
	t.Helper()
	for i, db := range dbs {
		if got := contentOf(t, db, copycat.Linearizable); got != want {
			t.Fatalf("copy %d has %.300q, want %.300q", i, got, want)
		}
	}
}

// plainUpdate writes to a file as a program without CopyCat does.
func plainUpdate(t testing.TB, path string, opts *bolt.Options, update func(*bolt.Tx) error) {
	t.Helper()
	db, err := bolt.Open(path, 0o640, opts)
	check(t, err)
	check(t, errors.Join(db.Update(update), db.Close()))
}

// plainFile makes a database without CopyCat.
func plainFile(t testing.TB, ops ...op) string {
	t.Helper()
	path := tempPath(t)
	plainUpdate(t, path, nil, func(tx *bolt.Tx) error {
		return plainOps(tx, ops...)
	})
	return path
}

// plainOps is applyOp in plain bbolt.
func plainOps(tx *bolt.Tx, ops ...op) error {
	for _, o := range ops {
		items, err := tx.CreateBucketIfNotExists(itemsBucket)
		if err != nil {
			return err
		}
		_, err = items.NextSequence()
		value := append([]byte(string(items.Get([]byte(o.Key)))+o.Value), make([]byte, o.Pad)...)
		if err := errors.Join(err, items.Put([]byte(o.Key), value)); err != nil {
			return err
		}
	}
	return nil
}

// viewer is a DB or a Database.
type viewer interface {
	View(context.Context, copycat.ReadLevel, func(*bolt.Tx) error) error
}

func plainContent(t testing.TB, path string) (content string) {
	t.Helper()
	db, err := bolt.Open(path, 0, &bolt.Options{ReadOnly: true, Timeout: time.Second})
	check(t, err)
	check(t, errors.Join(db.View(func(tx *bolt.Tx) error {
		content = dump(tx)
		return nil
	}), db.Close()))
	return content
}

func readFile(t testing.TB, path string) []byte {
	t.Helper()
	data, err := os.ReadFile(path)
	check(t, err)
	return data
}

func exists(path string) bool {
	_, err := os.Stat(path)
	return err == nil
}

// openOnAll opens a copy on each of the first nodes.
func openOnAll(t testing.TB, c *copycattest.Simulation, nodes int) (dbs []*testDB, paths []string) {
	t.Helper()
	for node := range nodes {
		paths = append(paths, tempPath(t))
		dbs = append(dbs, mustOpen(t, c.Node(node), paths[node]))
	}
	return dbs, paths
}

func hasCondition(cc copycat.CopyCat, kind copycat.ConditionKind) bool {
	for _, c := range cc.Status().Conditions {
		if c.Kind == kind {
			return true
		}
	}
	return false
}

// inChild reports whether this is the child. The parent runs the test again in a process of its own, after the given command.
func inChild(t *testing.T, command ...string) bool {
	const variable = "COPYCAT_TEST_BOLT_RERUN"
	if os.Getenv(variable) != "" {
		return true
	}
	command = append(command, os.Args[0], "-test.v", "-test.run=^"+t.Name()+"$")
	child := exec.CommandContext(t.Context(), command[0], command[1:]...)
	child.Env = append(os.Environ(), variable+"=1")
	output, err := child.CombinedOutput()
	if err != nil {
		t.Fatalf("%v\n%s", err, output)
	}
	if bytes.Contains(output, []byte("--- SKIP")) {
		t.Skipf("%s", output)
	}
	return false
}

// putKey stores its change as a key.
func putKey(tx *Tx, key string, _ copycat.Commit) (int, error) {
	items, err := tx.CreateBucketIfNotExists(itemsBucket)
	if err != nil {
		return 0, err
	}
	return 0, items.Put([]byte(key), []byte("v"))
}

func mustPropose[C, R any](t testing.TB, db *DB[C, R], changes ...C) (last R) {
	t.Helper()
	for _, c := range changes {
		var err error
		last, err = db.Propose(within(t, time.Minute), c)
		check(t, err)
	}
	return last
}
