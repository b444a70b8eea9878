package main

import (
	"context"
	"errors"
	"fmt"
	"io"

	"github.com/copycat-replication/copycat/structures"
	"github.com/copycat-replication/copycat/structures/kv"
)

func getKey(ctx context.Context, t *task) error {
	raw := t.flags.Bool("raw", false, "write the exact bytes of the value, to a file or a pipe")
	operands, err := t.parse(ctx, "MAP KEY", "Prints the value of a key in a map or a sharded store. The exit code is 1 if there is none.")
	if err != nil {
		return err
	}
	if *raw && (t.json || isTerminal(t.out)) {
		return usageError(t.flags, "-raw goes with neither -json nor a terminal")
	}
	store, err := openKeys(ctx, t, t.node())
	if err != nil {
		return err
	}
	defer closeQuietly(ctx, store)
	reading, cancel := t.step(ctx)
	defer cancel()
	e, err := store.get(reading, operands[0])
	switch {
	case errors.Is(err, kv.ErrNotFound):
		return fmt.Errorf("%q: %w", operands[0], err)
	case err != nil:
		return err
	case *raw:
		_, err = io.WriteString(t.out, string(*e.Value))
		return err
	}
	return emit(t, e, e.Value.String())
}

// written is the result of put and del.
type written struct {
	Key      stored `json:"key"`
	Revision uint64 `json:"revision"`
	Existed  bool   `json:"existed"`
}

func putKey(ctx context.Context, t *task) error {
	ttl := t.flags.Duration("ttl", 0, "let the key expire after this `time`")
	operands, err := t.parse(ctx, "MAP KEY VALUE", "Sets a key in a map or a sharded store. If VALUE is -, it comes from standard input.\n"+
		"The bytes are stored as given. A program reads them as JSON, unless its values are strings or bytes, or it has a codec.")
	if err != nil {
		return err
	}
	key, value := operands[0], operands[1]
	if value == "-" {
		data, err := io.ReadAll(io.LimitReader(t.in, structures.MaxValueBytes+1))
		if err != nil {
			return err
		}
		if value = string(data); len(value) > structures.MaxValueBytes {
			return fmt.Errorf("%w: a value has at most %d bytes", structures.ErrTooLarge, structures.MaxValueBytes)
		}
	}
	store, err := openKeys(ctx, t, t.node())
	if err != nil {
		return err
	}
	defer closeQuietly(ctx, store)
	writing, cancel := t.step(ctx)
	defer cancel()
	w, err := store.put(writing, key, value, *ttl)
	if err != nil {
		return err
	}
	return emit(t, w, fmt.Sprintf("put %s at revision %d", w.Key, w.Revision))
}

func deleteKey(ctx context.Context, t *task) error {
	t.destructive()
	operands, err := t.parse(ctx, "MAP KEY", "Deletes a key of a map or a sharded store. An absent key is no error.")
	if err != nil {
		return err
	}
	node := t.node()
	node.Freeing = true
	store, err := openKeys(ctx, t, node)
	if err != nil {
		return err
	}
	defer closeQuietly(ctx, store)
	if err := t.confirm(ctx, fmt.Sprintf("This deletes the key %q of %q.", operands[0], t.name), "delete"); err != nil {
		return err
	}
	writing, cancel := t.step(ctx)
	defer cancel()
	w, err := store.delete(writing, operands[0])
	switch {
	case err != nil:
		return err
	case !w.Existed:
		return emit(t, w, fmt.Sprintf("%s did not exist", w.Key))
	}
	return emit(t, w, fmt.Sprintf("deleted %s at revision %d", w.Key, w.Revision))
}

var errEnough = errors.New("the limit is reached")

func listKeys(ctx context.Context, t *task) error {
	prefix := t.flags.String("prefix", "", "only keys that start with this `text`")
	values := t.flags.Bool("values", false, "also print the values")
	limit := t.flags.Uint("limit", 0, "stop after this `number` of keys; 0 prints all")
	if _, err := t.parse(ctx, "MAP", "Lists the keys of a map or a sharded store in order."); err != nil {
		return err
	}
	store, err := openKeys(ctx, t, t.node())
	if err != nil {
		return err
	}
	defer closeQuietly(ctx, store)
	var count uint
	err = store.list(ctx, *prefix, func(e keyEntry) error {
		if !*values {
			e.Value = nil
		}
		err := emit(t, e, e.String())
		if count++; err == nil && count == *limit {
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
	prefix := t.flags.String("prefix", "", "only keys that start with this `text`")
	if _, err := t.parse(ctx, "MAP", "Prints the changes of a map or a sharded store from now on, until Ctrl-C."); err != nil {
		return err
	}
	store, err := openKeys(ctx, t, t.node())
	if err != nil {
		return err
	}
	defer closeQuietly(ctx, store)
	began := func() { _, _ = fmt.Fprintf(t.flags.Output(), "watching %q\n", t.name) }
	return untilInterrupt(ctx, store.watch(ctx, *prefix, began, func(e keyEntry) error { return emit(t, e, e.Event+"\t"+e.String()) }))
}
