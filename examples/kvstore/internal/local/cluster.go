package local

import (
	"context"
	"fmt"
	"os"
	"slices"
	"strconv"
	"time"

	"github.com/copycat-replication/copycat/examples/kvstore/internal/kvclient"
)

// Cluster is a set of servers with their data below Dir. Call Stop after use, even if Start failed.
type Cluster struct {
	Dir, Token string
	Servers    []*Process

	inherit []*os.File
}

// Start starts the named servers and waits until all shards are replicated.
func (c *Cluster) Start(ctx context.Context, names []string, shards int) error {
	for _, name := range names {
		flags := []string{"-shards", strconv.Itoa(shards)}
		if len(c.Servers) > 0 {
			flags = append(flags, "-peers", c.Servers[0].Gossip)
		}
		p, err := Start(ctx, c.Dir, name, c.inherit, flags...)
		if err != nil {
			return err
		}
		c.Servers = append(c.Servers, p)
		if err := p.Listening(); err != nil {
			return err
		}
	}
	return c.Settle(ctx)
}

// Settle waits until every shard is served by its owners and fully replicated.
func (c *Cluster) Settle(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, 2*time.Minute)
	defer cancel()
	client := c.Client()
	return Until(ctx, func() error {
		for _, p := range c.Servers {
			if err := p.Ended(); err != nil {
				cancel()
				return err
			}
		}
		status, err := client.Status(ctx)
		if err != nil {
			return err
		}
		if len(status.Servers) < len(c.Servers) {
			return fmt.Errorf("only %v have joined", status.Servers)
		}
		for _, s := range status.Shards {
			if s.Leader == "" || len(s.Serving) < len(s.Owners) || len(c.Servers) >= 3 && len(s.Voters) < 3 {
				return fmt.Errorf("a shard is not ready: %+v", s)
			}
		}
		for _, p := range c.Servers {
			if err := client.Health(ctx, p.URL); err != nil {
				return err
			}
		}
		return nil
	})
}

// Client returns a client of all servers.
func (c *Cluster) Client() *kvclient.Client {
	client := &kvclient.Client{Token: c.Token}
	for _, p := range c.Servers {
		client.Servers = append(client.Servers, p.URL)
	}
	return client
}

// Stop shuts all servers down and waits for them.
func (c *Cluster) Stop() {
	for _, p := range c.Servers {
		p.stop()
	}
	for _, p := range c.Servers {
		<-p.done
	}
}

// Names extends names to n with the unused ones of node1, node2 and so on.
func Names(n int, names ...string) []string {
	for i := 1; len(names) < n; i++ {
		if name := "node" + strconv.Itoa(i); !slices.Contains(names, name) {
			names = append(names, name)
		}
	}
	return names
}

const pollInterval = 50 * time.Millisecond

// Until repeats try until it succeeds. If ctx ends first, it returns try's last error.
func Until(ctx context.Context, try func() error) error {
	for {
		err := try()
		if err == nil {
			return nil
		}
		select {
		case <-ctx.Done():
			return err
		case <-time.After(pollInterval):
		}
	}
}
