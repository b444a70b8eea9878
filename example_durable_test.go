package copycat_test

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/copycat-replication/copycat"
)

// tables is the content of a database.
type tables struct {
	Lines      []string
	Replicated bool // the lines are a copy of the structure
	Position   copycat.Position
}

// database stands for one with transactions. It is a file, which each transaction replaces atomically.
type database struct{ path string }

func (db database) Read() (t tables, err error) {
	data, err := os.ReadFile(db.path)
	if errors.Is(err, fs.ErrNotExist) {
		return t, nil
	}
	return t, errors.Join(err, json.Unmarshal(data, &t))
}

func (db database) Update(change func(*tables)) error {
	t, err := db.Read()
	if err != nil {
		return err
	}
	change(&t)
	return db.Replace(t)
}

func (db database) Replace(t tables) error {
	f, err := os.Create(db.path + ".new")
	if err != nil {
		return err
	}
	if err := errors.Join(json.NewEncoder(f).Encode(t), f.Sync(), f.Close()); err != nil {
		return err
	}
	return os.Rename(f.Name(), db.path)
}

// journal replicates a database.
type journal struct{ db database }

func (j journal) AppliedPosition() (copycat.Position, error) {
	t, err := j.db.Read()
	return t.Position, err
}

func (j journal) HasOwnData() (bool, error) {
	t, err := j.db.Read()
	return len(t.Lines) > 0 && !t.Replicated, err
}

func (j journal) ApplyCommits(batch []copycat.CommitChanges) ([]any, error) {
	return nil, j.db.Update(func(t *tables) {
		for _, entry := range batch {
			for _, change := range entry.Changes {
				t.Lines = append(t.Lines, string(change))
			}
			t.Position, t.Replicated = entry.Commit.Position, true
		}
	})
}

func (j journal) Restore(from io.Reader) error {
	fresh := tables{Replicated: true} // and no position: SavePosition follows
	if err := json.NewDecoder(from).Decode(&fresh.Lines); err != nil && err != io.EOF {
		return err
	}
	return j.db.Replace(fresh) // readers see the old or the new database, also after a crash
}

func (j journal) SavePosition(p copycat.Position) error {
	return j.db.Update(func(t *tables) { t.Position = p })
}

func (j journal) Capture() (func(io.Writer) error, error) {
	t, err := j.db.Read()
	return func(w io.Writer) error { return json.NewEncoder(w).Encode(t.Lines) }, err
}

// ApplyCommit and Apply complete the interfaces. CopyCat calls ApplyCommits instead.
func (j journal) ApplyCommit(copycat.Commit, [][]byte) []any { panic("not called") }
func (j journal) Apply(uint64, [][]byte) []any               { panic("not called") }

// A database from before CopyCat is refused until the program has imported it.
func ExampleDurable() {
	cc, stop := startExampleNode()
	defer stop()
	ctx, id := context.Background(), copycat.NamedID("journal")
	dir, err := os.MkdirTemp("", "copycat-example-")
	check(err)
	defer func() { check(os.RemoveAll(dir)) }()
	j := journal{database{filepath.Join(dir, "journal.json")}}
	check(j.db.Replace(tables{Lines: []string{"old"}}))

	_, err = copycat.SubscribeWith(ctx, cc, id, j)
	fmt.Println("refused:", errors.Is(err, copycat.ErrExistingData))

	var snapshot bytes.Buffer // a large database goes through a file
	write, err := j.Capture()
	check(err)
	check(write(&snapshot))
	check(copycat.CreateFromSnapshot(ctx, cc, id, &snapshot, int64(snapshot.Len())))
	check(j.db.Update(func(t *tables) { t.Replicated = true }))

	sub, err := copycat.SubscribeWith(ctx, cc, id, j)
	check(err)
	_, err = sub.Propose(ctx, []byte("new"))
	check(err)
	t, err := j.db.Read()
	check(err)
	fmt.Println(t.Lines)
	check(sub.Unsubscribe(ctx))
	// Output:
	// refused: true
	// [old new]
}
