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

// written is the result of put and del.
type written struct {
	Key      stored `json:"key"`
	Revision uint64 `json:"revision"`
	Existed  bool   `json:"existed"`
}

// ifRevisionFlag defines -if-revision.
func (t *task) ifRevisionFlag(edit *inquiry.Edit) {
	t.flags.Func("if-revision", "exit with 5 unless the key has this `revision`, which get -json prints", func(text string) (err error) {
		edit.Compare = true
		if edit.Revision, err = strconv.ParseUint(text, 10, 64); err != nil {
			return errNotUnsigned
		}
		return nil
	})
}

// refusalOf returns why a put or a deletion has changed nothing, or nil.
func refusalOf(row inquiry.Row) error {
	switch row.Refusal {
	case inquiry.Conflict:
		return exitError{&kv.ConflictError{Key: row.Key, Revision: row.Number}, exitConflict}
	case inquiry.HasLifetime:
		lifetime := "expires at " + row.Time.UTC().Format(time.RFC3339)
		if row.Lease != 0 {
			lifetime = fmt.Sprint("ends with lease ", row.Lease)
		} else if row.Session != 0 {
			lifetime = fmt.Sprint("ends with session ", row.Session)
		}
		return fmt.Errorf("key %q %s, so nothing was changed: give -keep-ttl to keep that, -ttl to replace it, or -clear-ttl to make the key permanent", row.Key, lifetime)
	}
	return nil
}

func putKey(ctx context.Context, t *task) error {
	req := inquiry.Request{Op: inquiry.PutIf}
	edit := &req.Edit
	t.ifRevisionFlag(edit)
	ifAbsent := t.flags.Bool("if-absent", false, "exit with 5 if the key exists")
	t.flags.DurationVar(&req.TTL, "ttl", 0, "let the key expire after this `time`, in place of its expiry, lease or session")
	t.flags.Uint64Var(&edit.Lease, "lease", 0, "let the key end with the map's lease of this `ID`, likewise")
	t.flags.BoolVar(&edit.Keep, "keep-ttl", false, "keep the key's expiry, lease and session; -ttl and -lease then apply only to a new key")
	t.flags.BoolVar(&edit.Clear, "clear-ttl", false, "make the key permanent, even if it has an expiry, a lease or a session")
	t.flags.StringVar(&edit.Fence, "fence", "", "fail if the map's fence of this `name` has seen a higher token than -token")
	t.flags.Uint64Var(&edit.Token, "token", 0, "the fencing `token` for -fence, such as $COPYCAT_LOCK_TOKEN")
	limit := new(structures.MaxValueBytes)
	t.flags.Var((*sizeValue)(limit), "max-value-bytes", "accept a value of up to this `size`, such as 6MiB; one over the default raises a map to feature level 4")
	operands, err := t.parse(ctx, "MAP KEY VALUE", "Sets a key in a map or a sharded store. If VALUE is -, it comes from standard input.\n"+
		"Write -- before a KEY or VALUE that begins with a dash.\n"+
		"The bytes are stored as given. A program reads them as JSON, unless its values are strings or bytes, or it has a codec.")
	switch {
	case err != nil:
		return err
	case *limit <= 0 || *limit > nodeconfig.MaxProposalCeiling:
		return usageError(t.flags, fmt.Sprintf("-max-value-bytes must be 1 to %d", nodeconfig.MaxProposalCeiling))
	case *ifAbsent && edit.Compare:
		return usageError(t.flags, "give -if-absent or -if-revision, not both")
	case edit.Clear && (edit.Keep || req.TTL != 0 || edit.Lease != 0):
		return usageError(t.flags, "-clear-ttl goes with none of -keep-ttl, -ttl and -lease")
	case (edit.Fence == "") != (edit.Token == 0):
		return usageError(t.flags, "-fence and a positive -token need each other")
	}
	req.Key, edit.Compare = operands[0], edit.Compare || *ifAbsent
	if req.Value, err = t.value(operands[1], *limit); errors.Is(err, structures.ErrTooLarge) {
		return fmt.Errorf("%w; for a map, -max-value-bytes sets the limit", err)
	} else if err != nil {
		return err
	}
	t.raising = true // at most to level 4, which ends no rollback
	return askKeys(ctx, t, req, func(row inquiry.Row) error {
		if err := refusalOf(row); err != nil {
			return err
		}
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
	req := inquiry.Request{Op: inquiry.Delete}
	t.ifRevisionFlag(&req.Edit)
	var prefix string
	t.flags.Func("prefix", "delete all keys that start with this `text`, in place of KEY", func(text string) error {
		prefix, t.lastOmitted = text, true
		return refuseEmpty(text)
	})
	operands, err := t.parse(ctx, "MAP KEY", "Deletes a key of a map or a sharded store. An absent key is no error.")
	switch {
	case err != nil:
		return err
	case req.Edit.Compare && prefix != "":
		return usageError(t.flags, "give -prefix or -if-revision, not both")
	case req.Edit.Compare:
		req.Op = inquiry.DeleteIf
	}
	t.freeing = true
	s, err := t.open(ctx, kindMap, kindSharded)
	if err != nil {
		return err
	}
	if prefix != "" {
		return deletePrefix(ctx, t, s, prefix)
	}
	req.Key = operands[0]
	if err := t.confirm(ctx, fmt.Sprintf("This deletes the key %q of %q.", req.Key, t.name), "delete"); err != nil {
		return err
	}
	return s.ask(ctx, req, func(row inquiry.Row) error {
		if err := refusalOf(row); err != nil {
			return err
		}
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
