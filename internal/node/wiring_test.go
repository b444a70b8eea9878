package node

import (
	"errors"
	"fmt"
	"io"
	"net"
	"testing"
	"testing/iotest"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/transport"
	"github.com/copycat-replication/copycat/raftgroup/api"
)

// TestEngineHearsOfAFullQueue: where too much waits for a node, the engine is told that there
// will be room, and not that a message was lost: see raftgroup's backlogs.
func TestEngineHearsOfAFullQueue(t *testing.T) {
	silent, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer silent.Close()
	tr, err := transport.New(transport.Config{
		Node: id.Node{1}, Incarnation: 1, Cluster: func() id.Cluster { return id.Cluster{1} }, Handler: inbound{new(Node)},
		BindAddress: "127.0.0.1", Resolve: func(id.Node) (string, bool) { return silent.Addr().String(), true },
		MaxFrame: 4 << 10, QueueBytes: 8 << 10,
	})
	if err != nil {
		t.Fatal(err)
	}
	defer tr.Close()
	out := outbound{tr}
	for range 8 {
		if err = out.Send(id.Node{2}, api.Message{Payload: make([]byte, 2<<10)}); err != nil {
			break
		}
	}
	if !errors.Is(err, api.ErrBusy) {
		t.Error(err)
	}
}

// TestBusyStreamIsTheEnginesBusy: the engine must tell a holder that serves too many from one that has lost its
// snapshot, and a stream's end must stay what readers compare with.
func TestBusyStreamIsTheEnginesBusy(t *testing.T) {
	t.Parallel()
	read := func(end error) error {
		_, err := fetched{io.NopCloser(iotest.ErrReader(end))}.Read(make([]byte, 1))
		return err
	}
	if err := read(fmt.Errorf("fetch: %w", transport.ErrBusy)); !errors.Is(err, api.ErrBusy) {
		t.Errorf("busy: %v", err)
	}
	if err := read(io.EOF); err != io.EOF {
		t.Errorf("at the end: %v", err)
	}
}
