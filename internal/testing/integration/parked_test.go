//go:build system

package integration

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/internal/node/disk/stores"
	"github.com/copycat-replication/copycat/internal/testing/nodetest"
	"github.com/copycat-replication/copycat/internal/testing/virtual"
	"github.com/copycat-replication/copycat/raftgroup"
	"github.com/copycat-replication/copycat/structures/kv"
)

const (
	parkedMap      = "parked"
	parkedMapBytes = 2 << 20
)

// comeback is a cluster of four regions with default settings, in which one node with a replica of a map goes away.
type comeback struct {
	*virtual.Cluster
	t    *testing.T
	home *kv.Map[string]
	node int
	last uint64 // the revision of the write that the node has missed
}

// simulateReturn runs a test when the node has just started after three minutes. Half of the map is in its snapshot.
func simulateReturn(t *testing.T, asVoter bool, test func(*comeback)) {
	t.Parallel()
	opt := virtual.Options{Nodes: 4, Tick: 10 * time.Second, Configure: func(i int, cfg *copycat.Config) { cfg.NonVoting = i == 3 && !asVoter }}
	virtual.Run(t, opt, func(t *testing.T, c *virtual.Cluster) {
		r := &comeback{Cluster: c, t: t, node: 3}
		r.home = r.open(0)
		for i := range 20 {
			if r.put(fmt.Sprint(i), strings.Repeat("x", parkedMapBytes/20)); i == 10 {
				r.must(copycat.TakeSnapshot(t.Context(), c.Node(0), copycat.NamedID(parkedMap)))
			}
		}
		for asVoter && len(r.phases()) == 0 {
			r.node--
		}
		r.expectCurrent()
		c.Crash(r.node)
		r.put("missed", "value")
		time.Sleep(3 * time.Minute)
		r.must(c.Start(r.node))
		test(r)
	})
}

func (r *comeback) must(err error) {
	r.t.Helper()
	if err != nil {
		r.t.Fatal(err)
	}
}

func (r *comeback) open(node int) *kv.Map[string] {
	m, err := kv.Open[string](r.t.Context(), r.Node(node), parkedMap)
	r.must(err)
	return m
}

func (r *comeback) put(key, value string) {
	result, err := r.home.Put(r.t.Context(), key, value)
	r.must(err)
	r.last = result.Revision
}

func (r *comeback) recreate() error {
	r.must(r.Node(0).DeleteDataStructure(r.t.Context(), copycat.NamedID(parkedMap)))
	return r.Node(0).CreateDataStructure(r.t.Context(), copycat.NamedID(parkedMap))
}

func (r *comeback) expectCurrent() {
	view, err := r.open(r.node).View(r.t.Context())
	if r.must(err); view.Revision() != r.last {
		r.t.Errorf("the node has revision %d, want %d", view.Revision(), r.last)
	}
}

// phases returns those of the map's replicas on the node's disk.
func (r *comeback) phases() (phases []string) {
	for _, st := range partOf[stores.Stores](r.t, r.Node(r.node), "stores").Log.Groups() {
		record, err := raftgroup.DecodeReplica(st.Meta)
		if r.must(err); record.Group.Structure == *copycat.NamedID(parkedMap) {
			phases = append(phases, record.Phase)
		}
	}
	return phases
}

// receivedBytes returns what the node has received since its start.
func (r *comeback) receivedBytes() (sum int) {
	for name, value := range nodetest.Samples(r.t, r.Node(r.node)) {
		if strings.HasPrefix(name, "copycat_dc_received_bytes_total") {
			n, err := strconv.ParseFloat(value, 64)
			r.must(err)
			sum += int(n)
		}
	}
	return sum
}

func (r *comeback) awaitPhases(limit time.Duration, want ...string) {
	r.t.Helper()
	for end := time.Now().Add(limit); !slices.Equal(r.phases(), want); time.Sleep(100 * time.Millisecond) {
		if time.Now().After(end) {
			r.t.Fatalf("after %s the node's replicas are %v, want %v", limit, r.phases(), want)
		}
	}
}

func TestReturningNodeDownloadsOnlyWhatItMissed(t *testing.T) {
	t.Parallel()
	for name, asVoter := range map[string]bool{"client": false, "voter": true} {
		t.Run(name, func(t *testing.T) {
			simulateReturn(t, asVoter, func(r *comeback) {
				r.awaitPhases(time.Minute, raftgroup.PhaseParked)
				r.must(r.Node(r.node).WaitHealthy(r.t.Context()))
				if asVoter { // it takes another node's vote, without a subscriber
					r.Crash(r.node%3 + 1)
					r.awaitPhases(5*time.Minute, raftgroup.PhaseStarted)
				}
				r.expectCurrent()
				if got := r.receivedBytes(); got == 0 || got > parkedMapBytes/4 {
					r.t.Errorf("the node has received %d bytes", got)
				}
			})
		})
	}
}

func TestReturningNodeErasesItsParkedReplica(t *testing.T) {
	t.Parallel()
	for name, cause := range map[string]func(*comeback) error{
		"Compact": func(r *comeback) error { return r.home.Compact(r.t.Context(), r.last) },
		"delete": func(r *comeback) error {
			return r.Node(0).DeleteDataStructure(r.t.Context(), copycat.NamedID(parkedMap))
		},
		"delete and create": (*comeback).recreate,
	} {
		t.Run(name, func(t *testing.T) {
			simulateReturn(t, false, func(r *comeback) {
				r.awaitPhases(time.Minute, raftgroup.PhaseParked)
				r.must(cause(r))
				r.awaitPhases(41 * time.Second)
			})
		})
	}
}

// The node opens the new map while the old one's replica is still parked.
func TestParkedReplicaDoesNotRestoreADeletedMap(t *testing.T) {
	simulateReturn(t, false, func(r *comeback) {
		r.awaitPhases(time.Minute, raftgroup.PhaseParked)
		r.must(r.recreate())
		r.home = r.open(0)
		r.put("new", "value")
		r.expectCurrent()
		r.awaitPhases(0, raftgroup.PhaseStarted)
	})
}
