//go:build system

package integration

import (
	"bytes"
	"context"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/structures/kv"
)

// It runs in real time: in virtual time a lone node's reads take no time, so no delay is too short.
func TestReadDelayThroughTheAPI(t *testing.T) {
	t.Parallel()
	const delay = 250 * time.Millisecond
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	cc, routes := start(t, testConfig(t, "dc1")), copycat.NamedID("routes")
	for _, bad := range []time.Duration{-1, time.Minute} {
		requireIs(t, cc.CreateDataStructure(ctx, routes, copycat.WithReadDelay(bad)), copycat.ErrInvalidOptions)
	}
	open := func(name string, opts ...kv.Option) *kv.Map[string] {
		m, err := kv.Open[string](ctx, cc, name, opts...)
		requireIs(t, err, nil)
		t.Cleanup(func() { _ = m.Close(context.Background()) })
		return m
	}
	putIsDelayed := func(m *kv.Map[string]) {
		t.Helper()
		began := time.Now()
		_, err := m.Put(ctx, "eu", "frankfurt")
		if requireIs(t, err, nil); time.Since(began) < delay {
			t.Errorf("Put returned after %s", time.Since(began))
		}
	}
	m := open("routes", kv.WithPlacement(copycat.WithReadDelay(delay)))
	putIsDelayed(m)
	waitStatus(t, cc, "a local read", func(copycat.Status) bool {
		e, err := m.Get(ctx, "eu")
		if requireIs(t, err, nil); e.Value != "frankfurt" {
			t.Fatalf("got %+v", e)
		}
		var metrics strings.Builder
		requireIs(t, cc.WriteMetrics(&metrics), nil)
		_, count, found := strings.Cut(metrics.String(), `copycat_linearizable_reads_total{served="local"} `)
		return found && !strings.HasPrefix(count, "0")
	})

	var backup bytes.Buffer
	_, err := copycat.Backup(ctx, cc, &backup, copycat.BackupOptions{})
	requireIs(t, err, nil)
	_, err = copycat.RestoreStructure(ctx, cc, &backup, copycat.NamedID("copy"), copycat.RestoreOptions{})
	requireIs(t, err, nil)
	putIsDelayed(open("copy"))
	if st, _ := cc.DataStructureStatus(copycat.NamedID("copy")); st.Options.ReadDelay != delay {
		t.Errorf("the restored structure has %+v", st.Options)
	}

	requireIs(t, cc.AlterDataStructure(ctx, routes, copycat.WithReadDelay(time.Microsecond)), nil)
	waitStatus(t, cc, "the warning", func(st copycat.Status) bool {
		_, err := m.Get(ctx, "eu")
		requireIs(t, err, nil)
		return slices.ContainsFunc(st.Conditions, func(c copycat.Condition) bool {
			return c.Kind == copycat.ConditionReadDelayTooShort && c.Structure == *routes
		})
	})

	requireIs(t, cc.DeleteDataStructure(ctx, copycat.NamedID("copy")), nil)
	requireIs(t, cc.CreateDataStructure(ctx, copycat.NamedID("copy"), copycat.WithReadDelay(delay)), nil)
	putIsDelayed(open("copy"))
}
