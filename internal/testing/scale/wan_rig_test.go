//go:build system

package scale

import (
	"bytes"
	"context"
	"crypto/rand"
	"fmt"
	"log/slog"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/internal/testing/virtual"
	"github.com/copycat-replication/copycat/structures/kv"
)

// The three sites. Node i is in site i%3, so the voter of a site has the site's number. All other nodes are NonVoting pods.
const (
	home = iota
	near
	far
	sites
)

// roundTrips are those between the sites.
type roundTrips struct{ homeNear, homeFar, nearFar time.Duration }

var continent = roundTrips{30 * time.Millisecond, 70 * time.Millisecond, 100 * time.Millisecond}

func (r roundTrips) between(a, b int) time.Duration {
	if a%sites == b%sites {
		return time.Millisecond
	}
	return [...]time.Duration{home + near: r.homeNear, home + far: r.homeFar, near + far: r.nearFar}[a%sites+b%sites]
}

// wan is a cluster in three sites.
type wan struct {
	*virtual.Cluster
	t *testing.T
}

// simulateWAN runs a test with perSite nodes in each site. configure may be nil.
func simulateWAN(t *testing.T, perSite int, rtt roundTrips, configure func(int, *copycat.Config), test func(wan)) {
	// After a tick without progress, the watchdog stops the world to read all stacks. With 150 nodes that takes seconds.
	virtual.Run(t, virtual.Options{Nodes: sites * perSite, Tick: 30 * time.Second, Configure: func(i int, cfg *copycat.Config) {
		cfg.Logger, cfg.Profile = slog.New(slog.DiscardHandler), copycat.WAN
		cfg.DataCenter, cfg.NonVoting = [...]string{"home", "near", "far"}[i%sites], i >= sites
		if configure != nil {
			configure(i, cfg)
		}
	}}, func(t *testing.T, c *virtual.Cluster) {
		hosts := make([]string, c.Len())
		for i := range hosts {
			hosts[i] = virtual.Host(i)
		}
		c.Net.SetLatencies(hosts, func(a, b int) time.Duration { return rtt.between(a, b) / 2 })
		time.Sleep(15 * time.Second) // the nodes measure their round trips
		test(wan{c, t})
	})
}

// sentTo returns the bytes that the other sites have sent to a site so far, gossip and headers included.
func (w wan) sentTo(site int) (bytes float64) {
	for from := range w.Len() {
		for to := site; to < w.Len() && from%sites != site; to += sites {
			bytes += float64(w.Net.SentTo(virtual.Host(from), virtual.Host(to)))
		}
	}
	return bytes
}

// sentBy returns all bytes that a node has sent.
func (w wan) sentBy(node int) (bytes float64) {
	for to := range w.Len() {
		bytes += float64(w.Net.SentTo(virtual.Host(node), virtual.Host(to)))
	}
	return bytes
}

// crossed returns the bytes that have gone from any site to another.
func (w wan) crossed() float64 { return w.sentTo(home) + w.sentTo(near) + w.sentTo(far) }

// messagesCrossed is crossed without gossip and handshakes, by the nodes' metrics.
func (w wan) messagesCrossed() (sum float64) {
	for node := range w.Len() {
		sum += w.acrossSites(node, "copycat_dc_sent_bytes_total")
	}
	return sum
}

// acrossSites adds up a node's metric for all other sites.
func (w wan) acrossSites(node int, metric string) (sum float64) {
	var metrics strings.Builder
	check(w.t, w.Node(node).WriteMetrics(&metrics))
	for line := range strings.Lines(metrics.String()) {
		peer, value, found := strings.Cut(strings.TrimSpace(line), `"} `)
		peer, counts := strings.CutPrefix(peer, metric+`{peer_dc="`)
		if found && counts && peer != w.Config(node).DataCenter {
			n, err := strconv.ParseFloat(value, 64)
			check(w.t, err)
			sum += n
		}
	}
	return sum
}

// leads counts the users' structures that a node leads.
func (w wan) leads(node int) (n int) {
	for _, s := range w.Node(node).Status().Structures {
		if !s.Catalog && s.Role == "leader" {
			n++
		}
	}
	return n
}

// table is a structure with numbered slots. A put returns when its own node has the change.
type table interface {
	put(ctx context.Context, slot byte, value []byte) error
}

// opener opens a table on a node.
type opener func(ctx context.Context, node copycat.CopyCat, name string) (table, error)

type mapTable struct{ *kv.Map[[]byte] }

func openMap(ctx context.Context, node copycat.CopyCat, name string) (table, error) {
	m, err := kv.Open[[]byte](ctx, node, name)
	return mapTable{m}, err
}

func (m mapTable) put(ctx context.Context, slot byte, value []byte) error {
	_, err := m.Put(ctx, fmt.Sprint(slot), value)
	return err
}

// channelTable uses the channel API. A change is the slot and its value, and a snapshot lists all slots with their lengths.
type channelTable struct {
	propose chan<- []byte
	slots   [][]byte // owned by the consumer
	waiting sync.Map // the start of a change that a put waits for, to a channel
}

const changeIDBytes = 9

func openChannels(_ context.Context, node copycat.CopyCat, name string) (table, error) {
	c := &channelTable{slots: make([][]byte, 256)}
	propose, commits, errs, consume, err := node.SubscribeToDataStructure(copycat.NamedID(name), c.encode)
	if err != nil {
		return nil, err
	}
	c.propose = propose
	go func() {
		for range errs {
		}
	}()
	go func() {
		for change := range commits {
			if change != nil {
				c.apply(change)
			} else if state, err := consume(); err == nil {
				c.decode(state)
			}
		}
	}()
	return c, nil
}

func (c *channelTable) apply(change []byte) {
	c.slots[change[0]] = change
	if done, ok := c.waiting.LoadAndDelete(string(change[:changeIDBytes])); ok {
		close(done.(chan struct{}))
	}
}

func (c *channelTable) encode() (state []byte, _ error) {
	for _, change := range c.slots {
		if change != nil {
			state = append(append(state, byte(len(change)>>16), byte(len(change)>>8), byte(len(change))), change...)
		}
	}
	return state, nil
}

func (c *channelTable) decode(state []byte) {
	clear(c.slots)
	for len(state) > 0 {
		end := 3 + int(state[0])<<16 + int(state[1])<<8 + int(state[2])
		c.apply(state[3:end])
		state = state[end:]
	}
}

func (c *channelTable) put(ctx context.Context, slot byte, value []byte) error {
	change, done := append([]byte{slot}, value...), make(chan struct{})
	c.waiting.Store(string(change[:changeIDBytes]), done)
	c.propose <- bytes.Clone(change)
	select {
	case <-done:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// open opens so many tables on a node. The first node to do so creates them, and leads them.
func (w wan) open(node, count int, open opener) []table {
	w.t.Helper()
	tables := make([]table, count)
	var opening errgroup.Group
	for i := range tables {
		opening.Go(func() (err error) {
			tables[i], err = open(w.t.Context(), w.Node(node), fmt.Sprint("table", i))
			return err
		})
	}
	check(w.t, opening.Wait())
	return tables
}

// openEverywhere opens the tables on all nodes, and returns those of the first.
func (w wan) openEverywhere(count int, open opener) []table {
	w.t.Helper()
	first := w.open(home, count, open)
	for node := 1; node < w.Len(); node++ {
		w.open(node, count, open)
	}
	return first
}

// load says what write does: each table gets a value of size random bytes once a period, in the next of its slots.
type load struct {
	period      time.Duration
	size, slots int
}

// latencies are sorted.
type latencies []time.Duration

func (l latencies) percentile(p int) time.Duration { return l[(len(l)-1)*p/100] }

// write applies a load for some periods, at an even pace however long the puts take.
func (w wan) write(tables []table, l load, periods int) (took latencies) {
	w.t.Helper()
	ctx, cancel := context.WithTimeout(w.t.Context(), time.Duration(periods)*l.period+time.Minute)
	defer cancel()
	took = make(latencies, periods*len(tables))
	var puts errgroup.Group
	for i := range took {
		puts.Go(func() error {
			began := time.Now()
			defer func() { took[i] = time.Since(began) }()
			return tables[i%len(tables)].put(ctx, byte(i/len(tables)%l.slots), noise(l.size))
		})
		time.Sleep(l.period / time.Duration(len(tables)))
	}
	check(w.t, puts.Wait())
	slices.Sort(took)
	return took
}

// noise returns bytes that do not compress.
func noise(size int) []byte {
	data := make([]byte, size)
	_, _ = rand.Read(data) // never fails
	return data
}
