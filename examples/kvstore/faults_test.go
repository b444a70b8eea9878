package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/http"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/anishathalye/porcupine"
	"golang.org/x/sync/errgroup"

	"github.com/copycat-replication/copycat/examples/kvstore/internal/api"
	"github.com/copycat-replication/copycat/examples/kvstore/internal/kvclient"
	"github.com/copycat-replication/copycat/examples/kvstore/internal/local"
	"github.com/copycat-replication/copycat/internal/testing/long"
	"github.com/copycat-replication/copycat/internal/testing/netproxy"
	"github.com/copycat-replication/copycat/internal/testing/nodetest"
)

// faultRig is four server processes whose traffic passes through a proxy. Clients reach them directly.
type faultRig struct {
	local.Cluster
	t     *testing.T
	ctx   context.Context
	net   *netproxy.Proxy
	who   netproxy.Processes
	flags []string
}

func newFaultRig(ctx context.Context, t *testing.T) *faultRig {
	if err := netproxy.Supported(); err != nil {
		t.Skip(err)
	}
	r := &faultRig{t: t, ctx: ctx, Cluster: local.Cluster{Dir: t.ArtifactDir()}}
	r.net = netproxy.New(netproxy.Config{Owner: r.who.Owner})
	t.Cleanup(func() {
		r.Stop()
		must(t, r.net.Close())
	})
	peers := ""
	for i := range 4 {
		// Each server has loopback addresses of its own, so it keeps its ports over restarts.
		front, back, node, at := nodetest.OwnHost(), nodetest.OwnHost(), netproxy.Node(i+1), netip.MustParseAddrPort
		_, raftErr := r.net.AddTCP(node, at(front+":17001"), at(back+":17001"))
		_, tcpErr := r.net.AddTCP(node, at(front+":17002"), at(back+":17002"))
		_, udpErr := r.net.AddUDP(node, at(front+":17002"), at(back+":17002"))
		must(t, errors.Join(raftErr, tcpErr, udpErr))
		r.flags = append(r.flags, fmt.Sprintf("-host %s -bind %s -port 17001 -gossip-port 17002 -http %[2]s:17003 -peers=%s -shards 3 -timeout 2s -snapshot-entries 500", front, back, peers))
		peers += front + ":17002,"
		r.Servers = append(r.Servers, r.start(i))
	}
	must(t, r.Settle(ctx))
	return r
}

func (r *faultRig) start(i int) *local.Process {
	p, err := local.Start(r.ctx, r.Dir, strconv.Itoa(i), nil, strings.Fields(r.flags[i])...)
	must(r.t, err)
	r.who.Add(p.PID(), netproxy.Node(i+1))
	must(r.t, p.Listening())
	return p
}

// await waits until one server's status meets a condition.
func (r *faultRig) await(server int, what string, met func(api.Status) bool) {
	r.t.Helper()
	client := kvclient.Client{Servers: []string{r.Servers[server%len(r.Servers)].URL}}
	var last api.Status
	must(r.t, local.Until(r.ctx, func() error {
		status, err := client.Status(r.ctx)
		if err == nil {
			if last = status; met(status) {
				return nil
			}
		}
		return fmt.Errorf("waiting for %s: %+v, %v", what, last, err)
	}))
	r.t.Log(time.Now().Format(time.TimeOnly), what)
}

// leader returns the leader of a random shard.
func (r *faultRig) leader() (server int) {
	r.await(0, "a leader", func(s api.Status) bool {
		name := s.Shards[rand.N(len(s.Shards))].Leader
		server = slices.IndexFunc(r.Servers, func(p *local.Process) bool { return p.Name == name })
		return server >= 0
	})
	return server
}

func TestLinearizableUnderFaults(t *testing.T) {
	long.Only(t)
	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
	defer cancel()
	r := newFaultRig(ctx, t)
	client := r.Client()
	resting := map[string]api.Entry{} // keys with a TTL that must come through unchanged
	for i := range 300 {
		key := fmt.Sprint("resting/", i)
		_, putErr := client.Put(ctx, key, fmt.Appendf(nil, `"%8000d"`, i), time.Hour)
		found, getErr := client.Get(ctx, key, "")
		must(t, errors.Join(putErr, getErr))
		resting[key] = found.Entry
	}
	events := watchKeys(ctx, t, r.Client())

	h := &history{urls: client.Servers, began: time.Now(), web: http.Client{Transport: &http.Transport{MaxIdleConnsPerHost: 16}}}
	working, stop := context.WithCancel(ctx)
	defer stop()
	var clients errgroup.Group
	for server := range r.Servers { // the readers stay with a server that is cut off
		clients.Go(func() error { return h.work(ctx, working, server, "GET") })
		clients.Go(func() error { return h.work(ctx, working, server, "PUT", "PUT", "GET", "DELETE") })
		clients.Go(func() error { return h.work(ctx, working, server, "PUT", "GET") })
	}
	r.injectFaults(func() {
		goal := h.completed() + 600
		must(t, local.Until(ctx, func() error {
			if h.completed() < goal {
				return errors.New("the clients make no progress")
			}
			return nil
		}))
	})
	stop()
	must(t, clients.Wait())

	for key := range h.keys {
		for done := h.done; h.done == done; { // a last read finds a lost write
			_, err := h.perform(ctx, 0, request{method: "GET", key: key})
			must(t, err)
		}
		if result, info := porcupine.CheckOperationsVerbose(registerModel, h.keys[key], time.Minute); result != porcupine.Ok {
			page := fmt.Sprintf("%s/k%d.html", r.Dir, key)
			t.Errorf("key k%d: %s; -artifacts keeps %s", key, result, page)
			must(t, porcupine.VisualizePath(registerModel, info, page))
		}
	}
	t.Logf("checked %d operations, with %d retried writes; %d more writes were reported as not applied", h.done, h.retried, h.unmade)
	for key, want := range resting {
		got, err := client.Get(ctx, key, "")
		if err != nil || !slices.Equal(got.Value, want.Value) || got.Revision != want.Revision || !got.Expires.Equal(want.Expires) {
			t.Errorf("%s changed: revision %d, expiry %s, %v", key, got.Revision, got.Expires, err)
		}
	}
	checkEvents(t, h, events)
}

func (r *faultRig) injectFaults(progress func()) {
	progress()
	victim := r.leader()
	r.Servers[victim].Kill()
	progress()
	r.Servers[victim] = r.start(victim)

	victim = r.leader()
	r.net.Isolate(netproxy.Node(victim + 1))
	r.await(victim+1, "the takeover from an isolated leader", func(s api.Status) bool {
		return !slices.ContainsFunc(s.Shards, func(shard api.Shard) bool {
			return slices.Contains(shard.Owners, r.Servers[victim].Name) || !slices.Equal(shard.Serving, shard.Owners)
		})
	})
	progress()
	r.net.Heal()
	must(r.t, r.Settle(r.ctx))

	r.net.SetAll(netproxy.Link{Delay: 5 * time.Millisecond}) // so that a move lasts until its fault
	shards, interrupted := 3, 0
	for round := 0; round < 3 || interrupted == 0; round++ {
		shards += 2
		victim = r.leader()
		client, grown := r.Client(), make(chan error, 1)
		go func() {
			_, err := client.Grow(r.ctx, shards)
			grown <- err
		}()
		r.await(victim+1, "a resharding", func(s api.Status) bool { return s.Target == shards })
		if round == 1 {
			r.net.Isolate(netproxy.Node(victim + 1))
			progress()
			r.net.Heal()
		} else {
			r.Servers[victim].Kill()
			if len(grown) == 0 {
				interrupted++
			}
			progress()
			r.Servers[victim] = r.start(victim)
		}
		must(r.t, <-grown)
	}
	r.t.Logf("%d kills interrupted a resharding", interrupted)
	progress()
}

// watchKeys follows the history's keys through all faults.
func watchKeys(ctx context.Context, t *testing.T, client *kvclient.Client) <-chan api.Event {
	events := make(chan api.Event, 1<<18)
	go func() {
		err := client.Watch(ctx, "k", func() { events <- api.Event{} }, func(e api.Event) { events <- e })
		events <- api.Event{Type: "the watch ended: " + err.Error()}
	}()
	if e := <-events; e.Type != "" {
		t.Fatal(e.Type)
	}
	return events
}

// checkEvents requires one event for each acknowledged put, in each key's order, and none for other puts.
func checkEvents(t *testing.T, h *history, events <-chan api.Event) {
	missing, last := map[int]uint64{}, map[string]uint64{}
	for _, op := range slices.Concat(h.keys[:]...) {
		if in, out := op.Input.(request), op.Output.(response); in.method == "PUT" && out.Status == 200 {
			missing[in.id] = out.Revision
		}
	}
	for len(missing) > 0 {
		var id int
		e := <-events
		if e.Revision <= last[e.Key] || e.Type != "delete" && (json.Unmarshal(e.Value, &id) != nil || missing[id] != e.Revision) {
			t.Fatalf("unexpected event %+v after revision %d, with %d puts missing", e, last[e.Key], len(missing))
		}
		last[e.Key] = e.Revision
		delete(missing, id)
	}
}
