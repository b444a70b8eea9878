package publicapi

import (
	"bytes"
	"context"
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/admin"
	rig "github.com/copycat-replication/copycat/internal/testing/modelrig"
)

var (
	tapeID    = copycat.NamedID("tape")
	errLocked = errors.New("the database is locked")
)

// tape is a Durable that appends its changes. The result of a change is the length after it. It restores in place.
type tape struct {
	delay                   time.Duration // of a transaction
	failApply, failRestores atomic.Bool
	isOwn                   bool // its data is from before CopyCat

	mu           sync.Mutex
	data         []byte
	at           copycat.Position
	transactions int
}

func tapeOf(size int) *tape { return &tape{data: bytes.Repeat([]byte{'x'}, size)} }

func ownTapeOf(size int) *tape {
	d := tapeOf(size)
	d.isOwn = true
	return d
}

func (d *tape) HasOwnData() (bool, error) { return d.isOwn, nil }

func (d *tape) content() string {
	d.mu.Lock()
	defer d.mu.Unlock()
	return string(d.data)
}

func (d *tape) transact(change func()) {
	time.Sleep(d.delay)
	d.mu.Lock()
	defer d.mu.Unlock()
	d.transactions++
	change()
}

func (d *tape) Apply(first uint64, changes [][]byte) []any {
	return d.ApplyCommit(copycat.Commit{First: first}, changes)
}

func (d *tape) ApplyCommit(c copycat.Commit, changes [][]byte) []any {
	results, err := d.store([]copycat.CommitChanges{{Commit: c, Changes: changes}})
	if err != nil {
		panic(err)
	}
	return results
}

func (d *tape) store(batch []copycat.CommitChanges) (results []any, _ error) {
	if d.failApply.Load() {
		return []any{-1}, errLocked
	}
	d.transact(func() {
		for _, entry := range batch {
			for _, change := range entry.Changes {
				d.data = append(d.data, change...)
				results = append(results, len(d.data))
			}
			d.at = entry.Commit.Position
		}
	})
	return results, nil
}

func (d *tape) AppliedPosition() (copycat.Position, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.at, nil
}

func (d *tape) SavePosition(p copycat.Position) error {
	d.transact(func() { d.at = p })
	return nil
}

func (d *tape) StateSize() int64 { return int64(len(d.content())) }

func (d *tape) Capture() (func(io.Writer) error, error) {
	data := d.content()
	return func(w io.Writer) error { return rig.Err(io.WriteString(w, data)) }, nil
}

func (d *tape) Restore(from io.Reader) error {
	d.transact(func() { d.data, d.at = nil, copycat.Position{} })
	for page := make([]byte, 4096); ; {
		n, err := io.ReadFull(from, page)
		d.transact(func() { d.data = append(d.data, page[:n]...) })
		switch {
		case d.failRestores.Load():
			return errLocked
		case err == io.EOF || err == io.ErrUnexpectedEOF:
			return nil
		case err != nil:
			return err
		}
	}
}

// batchedTape is a tape that is a BatchApplier.
type batchedTape struct{ *tape }

func (d batchedTape) ApplyCommits(batch []copycat.CommitChanges) ([]any, error) {
	return d.store(batch)
}

// tapeInMemory hides the methods of Durable.
type tapeInMemory struct{ copycat.StateMachine }

// openTape subscribes and waits for the state.
func openTape(ctx context.Context, cc copycat.CopyCat, m copycat.StateMachine, opts ...copycat.SubscribeOption) (*copycat.Subscription, error) {
	sub, err := copycat.SubscribeWith(ctx, cc, tapeID, m, opts...)
	if err != nil {
		return nil, err
	}
	return sub, sub.ReadBarrier(ctx)
}

func importTape(ctx context.Context, cc copycat.CopyCat, d *tape) error {
	data := []byte(d.content())
	return copycat.CreateFromSnapshot(ctx, cc, tapeID, bytes.NewReader(data), int64(len(data)))
}

func isReady(cc copycat.CopyCat) bool {
	w := httptest.NewRecorder()
	admin.Handler(cc).ServeHTTP(w, httptest.NewRequest(http.MethodGet, "/readyz", nil))
	return w.Code == http.StatusOK
}

// severityOf returns the severity of a node's condition, or the empty string.
func severityOf(cc copycat.CopyCat, kind copycat.ConditionKind) copycat.Severity {
	conditions := cc.Status().Conditions
	if i := slices.IndexFunc(conditions, func(c copycat.Condition) bool { return c.Kind == kind }); i >= 0 {
		return conditions[i].Severity
	}
	return ""
}

// expectOnErrors reads an error channel until it has an error that matches want.
func expectOnErrors(t *testing.T, errs <-chan error, want error) {
	t.Helper()
	for timeout := time.After(time.Minute); ; {
		select {
		case err, open := <-errs:
			if errors.Is(err, want) {
				return
			} else if open {
				continue
			}
		case <-timeout:
		}
		t.Fatalf("the error channel lacks %q", want)
	}
}
