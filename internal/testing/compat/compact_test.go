//go:build system

package compat

import (
	"bytes"
	"context"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/internal/control/inquiry"
	"github.com/copycat-replication/copycat/internal/control/nodestatus"
	"github.com/copycat-replication/copycat/internal/testing/compat/specimen"
	"github.com/copycat-replication/copycat/internal/testing/modelrig"
	"github.com/copycat-replication/copycat/structures/kv"
	"github.com/copycat-replication/copycat/structures/sharded"
)

// compactReleased erases the second note of every label, which each release has overwritten in its map and its store.
func compactReleased(t *testing.T, dir string) {
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	cc := startNode(t, dir)
	defer cc.Shutdown()
	m := modelrig.Must(kv.Open[specimen.Note](ctx, cc, "kv"))(t)
	store := modelrig.Must(sharded.Open[specimen.Note](ctx, cc, "store"))(t)
	for name, compact := range map[string]func() error{
		"kv":    func() error { return m.Compact(ctx, modelrig.Must(m.View(ctx))(t).Revision()) },
		"store": func() error { return store.Compact(ctx) },
	} {
		hasOverwritten := func() bool {
			var backup bytes.Buffer
			modelrig.Must(copycat.Backup(ctx, cc, &backup, copycat.BackupOptions{Structures: only(name)}))(t)
			return bytes.Contains(backup.Bytes(), []byte(`"Part":2`))
		}
		modelrig.Equal(t, hasOverwritten(), true)
		must(t, compact())
		modelrig.Equal(t, hasOverwritten(), false)
	}
}

// correctReleased checks that a put of the command finds the revision and the expiry that a release has stored.
func correctReleased(t *testing.T, fixture, dir string) {
	ctx := t.Context()
	cc := startNode(t, dir)
	defer cc.Shutdown()
	m, key := modelrig.Must(kv.Open[string](ctx, cc, "kv"))(t), reported[specimen.Contents](t, fixture).Typed[0]
	stored := modelrig.Must(m.Get(ctx, key))(t)
	client := inquiry.Client{Dir: dir, At: modelrig.Must(nodestatus.Locate.Call(ctx, dir, *copycat.NamedID("kv")))(t), Timeout: time.Minute}
	put := func(edit inquiry.Edit) (refusal inquiry.Refusal) {
		modelrig.Must(client.Answer(ctx, inquiry.Request{Op: inquiry.PutIf, Key: key, Value: "corrected", Edit: edit}, func(row inquiry.Row) error {
			refusal = row.Refusal
			return nil
		}))(t)
		return refusal
	}
	modelrig.Equal(t, put(inquiry.Edit{}), inquiry.HasLifetime)
	modelrig.Equal(t, put(inquiry.Edit{Compare: true, Revision: stored.Revision + 1, Keep: true}), inquiry.Conflict)
	modelrig.Equal(t, put(inquiry.Edit{Compare: true, Revision: stored.Revision, Keep: true}), 0)
	if got := modelrig.Must(m.Get(ctx, key))(t); got.Value != "corrected" || !cmp.Equal(got.Expires, stored.Expires) {
		t.Errorf("the put has turned %+v into %+v", stored, got)
	}
}
