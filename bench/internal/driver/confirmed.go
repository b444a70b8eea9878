package driver

import (
	"context"
	"fmt"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/bench/internal/cli"
	"github.com/copycat-replication/copycat/bench/internal/load"
)

// Channels is a *copycat.Channels. This package is also built against the last release, which may lack that type.
type Channels interface {
	Proposals() chan<- []byte
	Propose(context.Context, []byte) error
	Commits() <-chan []byte
	Snapshot() ([]byte, error)
	Applied()
	Errors() <-chan error
}

type openChannels func(copycat.CopyCat, *copycat.ID, copycat.SnapshotProvider) (Channels, error)

// CommandWith is Command with support for -api handle. Pass it copycat.SubscribeToDataStructureWith.
func CommandWith[C Channels](subscribe func(context.Context, copycat.CopyCat, *copycat.ID, copycat.SnapshotProvider, ...copycat.SubscribeOption) (C, error)) *cli.Command {
	return command(&settings{openChannels: func(cc copycat.CopyCat, id *copycat.ID, provider copycat.SnapshotProvider) (Channels, error) {
		return subscribe(context.Background(), cc, id, provider)
	}})
}

// subscribeHandle is subscribe with channels whose reader confirms.
func (c *cluster) subscribeHandle(sub *subscriber, node, structure int) error {
	if c.openChannels == nil {
		return fmt.Errorf("%w: this build has no -api %s", load.ErrUnsupported, apiHandle)
	}
	ch, err := c.openChannels(c.nodes[node], c.ids[structure], func() ([]byte, error) { return sub.consumer.Snapshot(), nil })
	if err != nil {
		return fmt.Errorf("node %d: subscribe to structure %d: %w", node, structure, err)
	}
	sub.channels = ch
	sub.send = func(payload []byte) error { return c.sendOn(ch.Proposals(), payload) }
	sub.serving.Go(func() { c.listen(sub, ch.Errors()) })
	sub.serving.Go(func() {
		for payload := range ch.Commits() {
			c.take(sub, payload, ch.Snapshot)
			ch.Applied()
		}
	})
	return nil
}
