package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strconv"
	"time"

	"github.com/copycat-replication/copycat/internal/control/inquiry"
	"github.com/copycat-replication/copycat/structures"
	"github.com/copycat-replication/copycat/structures/kv"
)

// keyEntry is a key, or a change of one.
type keyEntry struct {
	Event    string    `json:"event,omitempty"`
	Key      stored    `json:"key"`
	Value    *stored   `json:"value,omitempty"`
	Revision uint64    `json:"revision"`
	Expires  time.Time `json:"expires,omitzero"`
	Lease    uint64    `json:"lease,omitempty"`
	Session  uint64    `json:"session,omitempty"`
	Found    *bool     `json:"found,omitempty"` // of get
}

func newKeyEntry(row inquiry.Row, withValue bool) keyEntry {
	e := keyEntry{Event: row.Event, Key: stored(row.Key), Revision: row.Number, Expires: row.Time.UTC(), Lease: row.Lease, Session: row.Session}
	if withValue {
		e.Value = new(stored(row.Value))
	}
	return e
}

func (e keyEntry) String() string {
	if e.Value == nil {
		return e.Key.String()
	}
	return e.Key.String() + "\t" + e.Value.String()
}

// askKeys passes on the results of one request to a map or a sharded store.
func askKeys(ctx context.Context, t *task, req inquiry.Request, yield func(inquiry.Row) error) error {
	s, err := t.open(ctx, kindMap, kindSharded)
	if err != nil {
		return err
	}
	if feature := mapOnly(req); feature != "" && s.kind != kindMap {
		return fmt.Errorf("%w: %q is a sharded store, and only a map takes %s", structures.ErrInvalid, t.name, feature)
	}
	return s.ask(ctx, req, yield)
}

// mapOnly names the part of a request that a sharded store lacks, if any.
func mapOnly(req inquiry.Request) string {
	switch {
	case req.Op == inquiry.GetAt, req.Op == inquiry.ListAt, req.Op == inquiry.TrimAt:
		return "-revision"
	case len(req.Value) > structures.MaxValueBytes:
		return "a value over 1 MiB"
	case req.Edit.Lease != 0, req.Edit.Fence != "":
		return "-lease and -fence"
	}
	return ""
}

const pastReadUsage = "read a map as it was at this `revision`, which its history must still reach"

// revisionFlag defines -revision, which turns req into the operation past.
func (t *task) revisionFlag(req *inquiry.Request, past inquiry.Op, usage string) {
	t.flags.Func("revision", usage, func(text string) (err error) {
		req.Op = past
		if req.Number, err = strconv.ParseUint(text, 10, 64); err != nil {
			return errNotUnsigned
		}
		return nil
	})
}

func getKey(ctx context.Context, t *task) error {
	req := inquiry.Request{Op: inquiry.Get}
	t.revisionFlag(&req, inquiry.GetAt, pastReadUsage)
	raw := t.flags.Bool("raw", false, "write the exact bytes of the value, to a file or a pipe")
	absentCode := t.flags.Uint("absent-code", 1, "exit with this `code` if the key is absent, so that a script can tell that from a failure")
	operands, err := t.parse(ctx, "MAP KEY", "Prints the value of a key in a map or a sharded store. The exit code is 1 if there is none, as for a failure.")
	switch {
	case err != nil:
		return err
	case *raw && (t.json || isTerminal(t.out)):
		return usageError(t.flags, "-raw goes with neither -json nor a terminal")
	case *absentCode > maxExitCode:
		return usageError(t.flags, fmt.Sprintf("-absent-code must be 0 to %d", maxExitCode))
	}
	req.Key = operands[0]
	e := keyEntry{Key: stored(req.Key)}
	err = askKeys(ctx, t, req, func(row inquiry.Row) error {
		e = newKeyEntry(row, true)
		return nil
	})
	switch e.Found = new(e.Value != nil); {
	case err != nil:
	case t.json:
		err = emit(t, e, "")
	case *e.Found && *raw:
		_, err = io.WriteString(t.out, string(*e.Value))
	case *e.Found:
		err = emit(t, e, e.Value.String())
	}
	if err != nil || *e.Found || *absentCode == 0 {
		return err
	}
	return exitError{fmt.Errorf("%q: %w", operands[0], kv.ErrNotFound), int(*absentCode)}
}

var errEnough = errors.New("the limit is reached")

func listKeys(ctx context.Context, t *task) error {
	req := inquiry.Request{Op: inquiry.List}
	t.flags.StringVar(&req.Key, "prefix", "", "only keys that start with this `text`")
	t.revisionFlag(&req, inquiry.ListAt, pastReadUsage)
	t.flags.BoolVar(&req.Values, "values", false, "also print the values")
	t.flags.Uint64Var(&req.Limit, "limit", 0, "stop after this `number` of keys; 0 prints all")
	if _, err := t.parse(ctx, "MAP", "Lists the keys of a map or a sharded store in order."); err != nil {
		return err
	}
	var count uint64
	err := askKeys(ctx, t, req, func(row inquiry.Row) error {
		e := newKeyEntry(row, req.Values)
		err := emit(t, e, e.String())
		if count++; err == nil && count == req.Limit {
			return errEnough
		}
		return err
	})
	if errors.Is(err, errEnough) {
		return nil
	}
	return err
}

func watchKeys(ctx context.Context, t *task) error {
	req := inquiry.Request{Op: inquiry.Watch, Follow: true}
	t.flags.StringVar(&req.Key, "prefix", "", "only keys that start with this `text`")
	if _, err := t.parse(ctx, "MAP", "Prints the changes of a map or a sharded store from now on, until Ctrl-C."); err != nil {
		return err
	}
	s, err := t.open(ctx, kindMap, kindSharded)
	if err != nil {
		return err
	}
	show := func(row inquiry.Row) error {
		e := newKeyEntry(row, row.Event == kv.EventPut.String())
		return emit(t, e, e.Event+"\t"+e.String())
	}
	if req.Cursor, err = s.step(ctx, req, show); err != nil {
		return err
	}
	_, _ = fmt.Fprintf(t.flags.Output(), "watching %q\n", t.name)
	return untilInterrupt(ctx, s.ask(ctx, req, show))
}
