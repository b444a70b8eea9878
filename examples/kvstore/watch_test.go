package main

import (
	"context"
	"errors"
	"io"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/copycat-replication/copycat/internal/testing/long"
)

func TestWatchLeavesAPartitionedServer(t *testing.T) {
	long.Only(t)
	ctx, cancel := context.WithTimeout(t.Context(), 50*time.Second)
	defer cancel()
	r := newFaultRig(ctx, t)
	events := watchKeys(ctx, t, r.Client()) // on the first server
	request, err := http.NewRequestWithContext(ctx, "GET", r.Servers[0].URL+"/v1/watch", nil)
	must(t, err)
	response, err := http.DefaultClient.Do(request)
	must(t, err)

	r.net.Isolate(1)
	written, err := r.Client().Put(ctx, "k", []byte("1"), 0)
	must(t, err)
	if e := <-events; e.Type != "put" || e.Revision != written.Revision {
		t.Fatalf("got %+v, want the put at revision %d", e, written.Revision)
	}
	stream, err := io.ReadAll(response.Body)
	must(t, errors.Join(err, response.Body.Close()))
	if !strings.Contains(string(stream), "event: error\ndata: {\"status\":503") {
		t.Errorf("the stream does not say why it ended:\n%s", stream)
	}
}
