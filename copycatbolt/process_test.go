package copycatbolt

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"math"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/internal/testing/long"
)

const childVariable = "COPYCAT_TEST_BOLT_CHILD"

// childSpec describes a node with a copy, which writes until it is killed.
type childSpec struct {
	Dir, Path string
	Peer      string // with one, the node is NonVoting
	Round     int
	Work      string // a key of childWork. By default the child proposes

	SnapshotEntries uint64 // if set, only the number of changes makes a snapshot due
}

func (s childSpec) start() (copycat.CopyCat, error) {
	cfg := copycat.DefaultConfig()
	cfg.CopyCatDataDir, cfg.CopyCatPort, cfg.GossipPort, cfg.Profile = s.Dir, 0, 0, copycat.Local
	cfg.ClusterKey, cfg.Logger = bytes.Repeat([]byte("0123456789abcdef"), 2), slog.New(slog.DiscardHandler)
	if s.Peer != "" {
		cfg.PeersToContact, cfg.NonVoting = []string{s.Peer}, true
	}
	if s.SnapshotEntries > 0 {
		cfg.SnapshotEntries, cfg.SnapshotBytes = s.SnapshotEntries, 1<<40
	}
	return copycat.NewCopyCat(cfg)
}

func (s childSpec) options() []Option {
	if s.Work == "migrate" {
		return []Option{WithImport(), WithVersion(math.MaxUint64)}
	}
	return []Option{WithImport()}
}

// updateOp is applyOp for Update.
func updateOp(o op) func(*Tx) error {
	return func(tx *Tx) error {
		_, err := applyOp(tx, o, copycat.Commit{})
		return err
	}
}

// keepUpdating has callers that all conflict, because each takes a sequence number.
func keepUpdating(db *Database, round int) error {
	failed := make(chan error)
	for caller := range 4 {
		go func() {
			for i := 0; ; i++ {
				key := fmt.Sprintf("k%d-%d-%d", round, caller, i)
				if err := db.Update(context.Background(), updateOp(op{Key: key, Value: "v"})); err != nil {
					failed <- err
				}
				fmt.Println(key)
			}
		}()
	}
	return <-failed
}

var childWork = map[string]func(db *Database, round int) error{
	"update": keepUpdating,
	"compact": func(db *Database, round int) (err error) {
		failed := make(chan error)
		go func() { failed <- keepUpdating(db, round) }()
		go func() {
			for {
				if err := db.Compact(context.Background()); err != nil {
					failed <- err
				}
			}
		}()
		return <-failed
	},
	// Each start calls all migrations again, as a program does.
	"migrate": func(db *Database, _ int) error {
		for version := uint64(1); ; version++ {
			key := fmt.Sprint("version", version)
			if err := db.Migrate(context.Background(), version, updateOp(op{Key: key, Value: "v"})); err != nil {
				return err
			}
			fmt.Println(key)
		}
	},
}

// runChild prints a line before Open, and then the key of each confirmed change.
func runChild(encoded string) error {
	var spec childSpec
	if err := json.Unmarshal([]byte(encoded), &spec); err != nil {
		return err
	}
	cc, err := spec.start()
	if err != nil {
		return err
	}
	fmt.Println("opening")
	db, err := Open(context.Background(), cc, testName, spec.Path, applyOp, spec.options()...)
	if err != nil {
		return err
	}
	if work := childWork[spec.Work]; work != nil {
		return work(db.Database, spec.Round)
	}
	failed := make(chan error)
	for caller := range 64 {
		go func() {
			for i := 0; ; i++ {
				o := op{Key: fmt.Sprintf("k%d-%d-%d", spec.Round, caller, i), Value: "v"}
				if caller%2 == 0 { // so many that transactions end inside entries
					o.Key, o.Then = "rejected", "reject"
				}
				if _, err := db.Propose(context.Background(), o); err == nil {
					fmt.Println(o.Key)
				} else if !errors.Is(err, errRefused) {
					failed <- err
				}
			}
		}()
	}
	return <-failed
}

// killWhen runs a child until a condition holds, which gets the time since the child called Open and the number of
// its confirmed changes. It returns their keys.
func killWhen(t *testing.T, spec childSpec, due func(sinceOpen time.Duration, confirmed int) bool) (keys []string) {
	t.Helper()
	encoded, err := json.Marshal(spec)
	check(t, err)
	cmd := exec.CommandContext(t.Context(), os.Args[0])
	cmd.Env, cmd.Stderr = append(os.Environ(), childVariable+"="+string(encoded)), t.Output()
	out, err := cmd.StdoutPipe()
	check(t, err)
	check(t, cmd.Start())
	lines := bufio.NewScanner(out)
	if !lines.Scan() {
		t.Fatalf("the child has not started: %v", cmd.Wait())
	}
	var mu sync.Mutex
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		for lines.Scan() {
			mu.Lock()
			keys = append(keys, lines.Text())
			mu.Unlock()
		}
	}()
	for opening, isDue := time.Now(), false; !isDue; {
		select {
		case <-ended:
			t.Fatalf("the child has ended by itself: %v", cmd.Wait())
		case <-time.After(time.Millisecond):
		}
		mu.Lock()
		isDue = due(time.Since(opening), len(keys))
		mu.Unlock()
	}
	check(t, cmd.Process.Kill())
	<-ended
	_ = cmd.Wait() // it was killed
	return keys
}

// largeFile has more than a base can hold, and takes several transactions to restore.
func largeFile(t *testing.T) (path, content string) {
	ops := make([]op, 640)
	for i := range ops {
		ops[i] = op{Key: fmt.Sprintf("imported%04d", i), Value: "v", Pad: 64 << 10}
	}
	path = plainFile(t, ops...)
	return path, plainContent(t, path)
}

// isRestoring holds once a restore has begun to store content.
func isRestoring(path string) func(time.Duration, int) bool {
	return func(_ time.Duration, confirmed int) bool {
		info, err := os.Stat(path + restoringSuffix)
		return confirmed > 0 || err == nil && info.Size() > restoreStep
	}
}

func startInTest(t *testing.T, spec childSpec) copycat.CopyCat {
	cc, err := spec.start()
	check(t, err)
	t.Cleanup(cc.Shutdown)
	return cc
}

// wantEachOnce checks that content has the keys, and that every key in it was written once.
func wantEachOnce(t *testing.T, content string, keys []string) {
	t.Helper()
	head, list, _ := strings.Cut(strings.TrimSuffix(content, "}"), "{")
	stored := map[string]bool{}
	for item := range strings.FieldsSeq(list) {
		key, value, _ := strings.Cut(item, "=")
		if stored[key] = true; value != "v" || key == "rejected" {
			t.Fatalf("the database has %s", item)
		}
	}
	if head != fmt.Sprint("items#", len(stored)) {
		t.Fatalf("%s has %d keys", head, len(stored))
	}
	for _, key := range keys {
		if !stored[key] {
			t.Fatalf("%s was confirmed, and is missing", key)
		}
	}
}

func TestEachEffectOnceUnderSIGKILL(t *testing.T) {
	spec := childSpec{Dir: filepath.Join(t.TempDir(), "node"), Path: plainFile(t, op{Key: "imported", Value: "v"}), SnapshotEntries: 200}
	keys := []string{"imported"}
	for spec.Round = range long.Size(3, 25) {
		keys = append(keys, killWhen(t, spec, func(_ time.Duration, confirmed int) bool { return confirmed > 50+spec.Round*37 })...)
	}
	cc := startInTest(t, spec)
	content := contentOf(t, mustOpen(t, cc, spec.Path), copycat.Linearizable)
	wantEachOnce(t, content, keys)
	wantContent(t, content, mustOpen(t, cc, tempPath(t)))
}

func TestKillInsideUpdateCompactAndMigrate(t *testing.T) {
	long.Medium(t)
	for work := range childWork {
		t.Run(work, func(t *testing.T) {
			path := plainFile(t, op{Key: "imported", Value: "v", Pad: 1 << 20})
			spec := childSpec{Dir: filepath.Join(t.TempDir(), "node"), Path: path, Work: work, SnapshotEntries: 40}
			keys, leftovers := []string{"imported"}, 0
			for spec.Round = range long.Size(3, 25) {
				keys = append(keys, killWhen(t, spec, func(_ time.Duration, confirmed int) bool {
					return confirmed > 10+spec.Round*13 && (work != "compact" || exists(path+restoringSuffix))
				})...)
				if exists(path + restoringSuffix) {
					leftovers++
				}
			}
			t.Logf("%d kills have left a second file", leftovers)
			cc := startInTest(t, spec)
			db := mustOpen(t, cc, path, spec.options()...)
			content := contentOf(t, db, copycat.Linearizable)
			wantEachOnce(t, content, keys)
			wantContent(t, content, mustOpen(t, cc, tempPath(t)))
			check(t, db.Verify(t.Context()))
			if migrations := strings.Count(content, "version"); versionOf(t, db.Database) != uint64(migrations) {
				t.Errorf("%d migrations have led to version %d", migrations, versionOf(t, db.Database))
			}
		})
	}
}

func TestKillInsideTheImport(t *testing.T) {
	long.Medium(t)
	path, original := largeFile(t)
	spec := childSpec{Dir: filepath.Join(t.TempDir(), "node"), Path: path}
	restoring := isRestoring(path)
	// Each attempt lasts longer, until one has created the structure and is replacing the file.
	for lifetime := 10 * time.Millisecond; !restoring(0, 0); lifetime *= 2 {
		killWhen(t, spec, func(since time.Duration, confirmed int) bool { return since > lifetime || restoring(since, confirmed) })
		if plainContent(t, path) != original {
			t.Fatalf("after a kill at %v, the file differs from the original", lifetime)
		}
	}
	cc := startInTest(t, spec)
	wantError(t, tryOpen(t, cc, path), copycat.ErrExistingData)
	wantContent(t, original, mustOpen(t, cc, path, WithImport()), mustOpen(t, cc, tempPath(t)))
	if exists(path + restoringSuffix) {
		t.Error("the leftover is still there")
	}
}

func TestKillInsideRestore(t *testing.T) {
	long.Medium(t)
	cc := startInTest(t, childSpec{Dir: filepath.Join(t.TempDir(), "node")})
	path, _ := largeFile(t)
	db := mustOpen(t, cc, path, WithImport())
	spec := childSpec{Dir: filepath.Join(t.TempDir(), "node"), Path: tempPath(t), Peer: cc.Status().GossipAddress}
	wantKilledInside := func() {
		t.Helper()
		before := ""
		if exists(spec.Path) {
			before = plainContent(t, spec.Path)
		}
		killWhen(t, spec, isRestoring(spec.Path))
		if !exists(spec.Path+restoringSuffix) || plainContent(t, spec.Path) != before {
			t.Fatal("the child was not killed inside Restore, or its file has changed")
		}
		check(t, os.Truncate(spec.Path+restoringSuffix, 100)) // a leftover, which isRestoring does not take for the next one
	}
	wantKilledInside() // of a new copy
	keys := killWhen(t, spec, func(_ time.Duration, confirmed int) bool { return confirmed > 10 })

	// The copy falls behind a snapshot.
	propose(t, db, "later", "v")
	if err := copycat.TakeSnapshot(within(t, 2*time.Minute), cc, testID); !errors.Is(err, copycat.ErrReplicaAway) {
		check(t, err)
	}
	spec.Dir, spec.Round = filepath.Join(t.TempDir(), "node"), 1
	wantKilledInside()

	returned := mustOpen(t, startInTest(t, spec), spec.Path)
	content := contentOf(t, returned, copycat.Linearizable)
	wantEachOnce(t, content, append(keys, "later", "imported0639"))
	wantContent(t, content, db)
}
