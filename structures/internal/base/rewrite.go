package base

import (
	"encoding/json"
	"fmt"
	"slices"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/internal/structure/kvpb"
	"github.com/copycat-replication/copycat/internal/structure/roundtrip"
	"github.com/copycat-replication/copycat/structures"
)

// A rewrite replaces a value on the condition that it is still as it was read. If a newer version of the program has
// stored a field that T lacks, the reader has dropped that field, and its rewrite would erase it. The handle refuses
// such a write before it proposes anything. The condition ensures that the checked value is the one that is replaced.

// Guarding returns v with the check of rewrites, unless the program discards unknown fields or the codec is not JSON.
func (v Values[T]) Guarding(cfg Config) Values[T] {
	if _, isJSON := v.codec.(copycat.JSONCodec[T]); isJSON && !cfg.DiscardUnknown {
		v.shape = roundtrip.ShapeOf[T]()
	}
	return v
}

// ChecksRewrites reports whether CheckRewrite can fail. If not, the caller need not fetch the stored value.
func (v Values[T]) ChecksRewrites() bool { return v.shape != nil }

// CheckRewrite returns structures.ErrUnknownField if decoding a stored value drops a field that is not null. Even a zero
// counts, because it may be behind a pointer.
// A value that cannot be decoded may be replaced, because the program has not read it.
func (v Values[T]) CheckRewrite(stored []byte) error {
	if !v.ChecksRewrites() || !json.Valid(stored) {
		return nil
	}
	field, found := v.shape.Unknown(stored, roundtrip.NotNull)
	if !found || !v.decodes(stored) {
		return nil
	}
	return fmt.Errorf("%w: %.200q; leave the value to a newer version, or open the structure WithDiscardUnknown to remove the field; "+
		"if the field is new and still unset, tag it omitzero in the newer version", structures.ErrUnknownField, field)
}

func (v Values[T]) decodes(stored []byte) bool {
	_, err := v.Decode(stored)
	return err == nil
}

// CheckRewrites is CheckRewrite for the writes of one command. read returns a key's stored value if the command
// requires that to be unchanged, and otherwise nil. A deletion counts if the command also puts, because it may move the value.
func (v Values[T]) CheckRewrites(writes []*kvpb.Write, read func(key []byte) ([]byte, error)) error {
	isPut := func(w *kvpb.Write) bool { return w.Type == kvpb.Write_PUT }
	if !v.ChecksRewrites() || !slices.ContainsFunc(writes, isPut) {
		return nil
	}
	for _, w := range writes {
		if !isPut(w) && w.Type != kvpb.Write_DELETE {
			continue
		}
		stored, err := read(w.Key)
		if err != nil {
			return err
		}
		if stored == nil {
			continue
		}
		if err := v.CheckRewrite(stored); err != nil {
			return fmt.Errorf("key %q: %w", w.Key, err)
		}
	}
	return nil
}
