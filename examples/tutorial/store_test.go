package main

import (
	"maps"
	"strings"
	"testing"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/copycattest"
)

func TestCopiesAgree(t *testing.T) {
	must(t, copycattest.CheckStateMachine(newStore, func(s *store) any { return maps.Clone(s.Items) },
		[]byte(`{"Op":"put","Key":"a","TTL":1000000000}`),
		[]byte(`{"Op":"put","Key":"b","Value":"bWVvdw=="}`),
		[]byte(`{"Op":"put","Key":"b","TTL":60000000000}`),
		[]byte(`{"Op":"delete","Key":"a"}`)))
}

func TestKeyExpiresAfterItsWriterStops(t *testing.T) {
	ctx, cluster := t.Context(), copycattest.StartCluster(t, 3)
	writer, err := open(ctx, cluster.Nodes[0])
	must(t, err)
	reader, err := open(ctx, cluster.Nodes[1])
	must(t, err)
	_, err = writer.write(ctx, change{Op: "put", Key: "mouse", TTL: time.Hour})
	must(t, err)
	must(t, cluster.Nodes[0].WaitHealthy(ctx))
	cluster.Nodes[0].Shutdown()

	for _, want := range []bool{true, false} {
		if _, found, err := reader.get(ctx, "mouse"); err != nil || found != want {
			t.Fatalf("found = %v, %v; want %v", found, err, want)
		}
		cluster.AdvanceTime(time.Hour)
	}
}

func TestNoSnapshotAfterUnknownData(t *testing.T) {
	s := newStore()
	expect := func(after string, refused bool) {
		if _, err := s.Capture(); (err != nil) != refused {
			t.Errorf("Capture after %s: %v", after, err)
		}
	}
	for data, refused := range map[string]bool{
		`{"Op":"delete","Key":"missing"}`: false, `{"Op":"rename"}`: true, `{"Op":"put","Owner":"cat"}`: true, `not JSON`: true,
	} {
		must(t, s.Restore(strings.NewReader(`{"Owners":["cat"]}`)))
		expect("a newer snapshot", true)
		must(t, s.Restore(strings.NewReader(`{"Items":{}}`)))
		s.ApplyCommit(copycat.Commit{}, [][]byte{[]byte(data), []byte(`{"Op":"put"}`)})
		expect(data, refused)
	}
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
