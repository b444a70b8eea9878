package publicapi

import (
	"bytes"
	"errors"
	"io"
	"log/slog"
	"slices"
	"testing"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/internal/structure/channels"
	engine "github.com/copycat-replication/copycat/raftgroup/api"
)

// A whole node keeps the log for a reader that is a little behind, so this test runs on engines that keep none.
func TestChannelsProposeSucceedsInsideASnapshot(t *testing.T) {
	inVirtualCluster(t, 10, func(t *testing.T, c virtualCluster) {
		other := c.subscribe(0, new(wordList))
		local := channels.NewCopy(func() ([]byte, error) { return nil, io.ErrUnexpectedEOF })
		sub, err := c.Nodes[0].Host.Subscribe(engine.SubscriptionConfig{Structure: c.id, Machine: local.Machine()})
		c.expect(err, nil)
		ch, err := new(channels.Handles).Start(channels.Config{
			Node: t.Context(), Log: slog.New(slog.DiscardHandler), Explain: func(err error) error { return err },
		}, local, sub)
		c.expect(err, nil)
		<-ch.Commits() // the base
		_, err = ch.Snapshot()
		c.expect(err, nil)
		ch.Applied()
		c.propose(other, "first")
		<-ch.Commits()

		proposed := make(chan error, 1)
		go func() { proposed <- ch.Propose(t.Context(), []byte("mine")) }()
		c.propose(other, slices.Repeat([]string{"more"}, 30)...)
		c.awaitSnapshot(0, 10)
		time.Sleep(5 * time.Second)
		if len(ch.Commits()) > 0 {
			t.Fatal("the nil has overtaken a confirmation")
		}
		ch.Applied()
		if change := <-ch.Commits(); change != nil {
			t.Fatalf("got %q, want a nil", change)
		}
		if snapshot, err := ch.Snapshot(); !bytes.Contains(snapshot, []byte("mine")) {
			t.Fatalf("got the snapshot %q, %v", snapshot, err)
		}
		if time.Sleep(time.Second); len(proposed) > 0 {
			t.Fatal("Propose has returned before the snapshot was confirmed")
		}
		ch.Applied()
		c.expect(<-proposed, nil)
	})
}

func TestChannelsRefuseASnapshotWhoseBytesChange(t *testing.T) {
	state := []byte("before")
	write, err := channels.NewCopy(func() ([]byte, error) { return state, nil }).Capture()
	if err != nil {
		t.Fatal(err)
	}
	copy(state, "after")
	if err := write(io.Discard); !errors.Is(err, copycat.ErrProvider) {
		t.Fatalf("got %v, want ErrProvider", err)
	}
}
