package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strconv"
	"strings"
	"time"

	"github.com/copycat-replication/copycat/internal/control/inquiry"
	"github.com/copycat-replication/copycat/internal/node/config/nodeconfig"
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
	Found    *bool     `json:"found,omitempty"` // of get
}

func newKeyEntry(row inquiry.Row, withValue bool) keyEntry {
	e := keyEntry{Event: row.Event, Key: stored(row.Key), Revision: row.Number, Expires: row.Time.UTC()}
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
	if feature, ok := mapOnly[req.Op]; ok && s.kind != kindMap {
		return fmt.Errorf("%w: %q is a sharded store, and only a map takes %s", structures.ErrInvalid, t.name, feature)
	}
	return s.ask(ctx, req, yield)
}

// mapOnly names what a sharded store lacks.
var mapOnly = map[inquiry.Op]string{inquiry.GetAt: "-revision", inquiry.ListAt: "-revision", inquiry.PutLarge: "a value over 1 MiB"}

// revisionFlag defines -revision, which turns req into the operation past.
func (t *task) revisionFlag(req *inquiry.Request, past inquiry.Op) {
	t.flags.Func("revision", "read a map as it was at this `revision`, which its history must still reach", func(text string) (err error) {
		req.Op = past
		if req.Number, err = strconv.ParseUint(text, 10, 64); err != nil {
			return errNotUnsigned
		}
		return nil
	})
}

func getKey(ctx context.Context, t *task) error {
	req := inquiry.Request{Op: inquiry.Get}
	t.revisionFlag(&req, inquiry.GetAt)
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

// written is the result of put and del.
type written struct {
	Key      stored `json:"key"`
	Revision uint64 `json:"revision"`
	Existed  bool   `json:"existed"`
}

func putKey(ctx context.Context, t *task) error {
	ttl := t.flags.Duration("ttl", 0, "let the key expire after this `time`")
	limit := new(structures.MaxValueBytes)
	t.flags.Var((*sizeValue)(limit), "max-value-bytes", "accept a value of up to this `size`, such as 6MiB; one over the default raises a map to feature level 4")
	operands, err := t.parse(ctx, "MAP KEY VALUE", "Sets a key in a map or a sharded store. If VALUE is -, it comes from standard input.\n"+
		"Write -- before a KEY or VALUE that begins with a dash.\n"+
		"The bytes are stored as given. A program reads them as JSON, unless its values are strings or bytes, or it has a codec.")
	if err != nil {
		return err
	}
	if *limit <= 0 || *limit > nodeconfig.MaxProposalCeiling {
		return usageError(t.flags, fmt.Sprintf("-max-value-bytes must be 1 to %d", nodeconfig.MaxProposalCeiling))
	}
	req := inquiry.Request{Op: inquiry.Put, Key: operands[0], TTL: *ttl}
	if req.Value, err = t.value(operands[1], *limit); errors.Is(err, structures.ErrTooLarge) {
		return fmt.Errorf("%w; for a map, -max-value-bytes sets the limit", err)
	} else if err != nil {
		return err
	}
	if len(req.Value) > structures.MaxValueBytes {
		req.Op, t.raising = inquiry.PutLarge, true
	}
	return askKeys(ctx, t, req, func(row inquiry.Row) error {
		w := written{stored(req.Key), row.Number, row.Existed}
		return emit(t, w, fmt.Sprintf("put %s at revision %d", w.Key, w.Revision))
	})
}

// value reads standard input in place of the operand "-".
func (t *task) value(operand string, limit int) (string, error) {
	in := t.in
	if operand != "-" {
		in = strings.NewReader(operand)
	}
	data, err := io.ReadAll(io.LimitReader(in, int64(limit)+1))
	if err == nil && len(data) > limit {
		err = fmt.Errorf("%w: a value has at most %d bytes", structures.ErrTooLarge, limit)
	}
	return string(data), err
}

func deleteKey(ctx context.Context, t *task) error {
	t.destructive()
	var prefix string
	t.flags.Func("prefix", "delete all keys that start with this `text`, in place of KEY", func(text string) error {
		prefix, t.lastOmitted = text, true
		return refuseEmpty(text)
	})
	operands, err := t.parse(ctx, "MAP KEY", "Deletes a key of a map or a sharded store. An absent key is no error.")
	if err != nil {
		return err
	}
	t.freeing = true
	s, err := t.open(ctx, kindMap, kindSharded)
	if err != nil {
		return err
	}
	if prefix != "" {
		return deletePrefix(ctx, t, s, prefix)
	}
	if err := t.confirm(ctx, fmt.Sprintf("This deletes the key %q of %q.", operands[0], t.name), "delete"); err != nil {
		return err
	}
	return s.ask(ctx, inquiry.Request{Op: inquiry.Delete, Key: operands[0]}, func(row inquiry.Row) error {
		w := written{stored(row.Key), row.Number, row.Existed}
		if !w.Existed {
			return emit(t, w, fmt.Sprintf("%s did not exist", w.Key))
		}
		return emit(t, w, fmt.Sprintf("deleted %s at revision %d", w.Key, w.Revision))
	})
}

// deletePrefix is atomic for a map. A sharded store loses its keys one at a time.
func deletePrefix(ctx context.Context, t *task, s *source, prefix string) error {
	if err := t.confirm(ctx, fmt.Sprintf("This deletes all keys of %q that start with %q.", t.name, prefix), "delete"); err != nil {
		return err
	}
	var result struct {
		Deleted uint64 `json:"deleted"`
	}
	req, each := inquiry.Request{Op: inquiry.DeletePrefix, Key: prefix}, func(row inquiry.Row) error {
		result.Deleted = row.Number
		return nil
	}
	if s.kind == kindSharded {
		req.Op, each = inquiry.List, func(row inquiry.Row) error {
			return s.ask(ctx, inquiry.Request{Op: inquiry.Delete, Key: row.Key}, func(row inquiry.Row) error {
				if row.Existed {
					result.Deleted++
				}
				return nil
			})
		}
	}
	if err := s.ask(ctx, req, each); err != nil {
		return fmt.Errorf("%w; %d keys are known to be deleted", err, result.Deleted)
	}
	return emit(t, result, fmt.Sprintf("deleted %d keys", result.Deleted))
}

var errEnough = errors.New("the limit is reached")

func listKeys(ctx context.Context, t *task) error {
	req := inquiry.Request{Op: inquiry.List}
	t.flags.StringVar(&req.Key, "prefix", "", "only keys that start with this `text`")
	t.revisionFlag(&req, inquiry.ListAt)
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
