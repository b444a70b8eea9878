package main_test

import (
	"bytes"
	"encoding/json"
	"errors"
	"log/slog"
	"sync"
	"testing"
	"time"

	"github.com/copycat-replication/copycat"
)

// This file compiles and runs the code of docs/guide/channels.md and docs/operations/deploy.md.
// internal/testing/houserules.TestGoBlocksAreCompiled checks that the pages quote it exactly.

// hashmap is this node's copy.
type hashmap struct {
	proposeCh chan<- []byte            // changes to propose
	commitCh  <-chan []byte            // every subscriber's changes, in commit order
	errorCh   <-chan error             // failed proposals and warnings
	consume   copycat.SnapshotConsumer // called once for each nil on commitCh
	ended     chan struct{}            // closed when the subscription has ended

	mu      sync.RWMutex
	data    map[string]string
	missed  error  // set while this copy lacks a change or a snapshot
	encoded []byte // the provider's result, during a load
}

// operation is one change; CopyCat treats it as opaque bytes.
type operation struct {
	Key, Value string
	Delete     bool
}

func subscribe(cc copycat.CopyCat) (*hashmap, error) {
	m := &hashmap{data: make(map[string]string), ended: make(chan struct{})}
	var err error
	m.proposeCh, m.commitCh, m.errorCh, m.consume, err =
		cc.SubscribeToDataStructureWithStringID("01CFR5R4JJE9KNRAJFFEAQ2SAJ", copycat.AllowEmpty(m.snapshot))
	if err != nil {
		return nil, err
	}
	go m.serve()
	return m, nil
}

func (m *hashmap) put(key, value string) error {
	change, err := json.Marshal(operation{Key: key, Value: value})
	if err != nil {
		return err
	}
	select {
	case <-m.ended:
		return copycat.ErrClosed
	default:
	}
	select {
	case m.proposeCh <- change: // do not reuse change; blocks while the window is full
		return nil
	case <-m.ended:
		return copycat.ErrClosed
	}
}

func (m *hashmap) get(key string) string {
	m.mu.RLock()
	defer m.mu.RUnlock()
	return m.data[key]
}

func (m *hashmap) serve() {
	defer close(m.ended)
	commits, errs := m.commitCh, m.errorCh
	for commits != nil || errs != nil {
		select {
		case change, ok := <-commits:
			switch {
			case !ok:
				commits = nil // the subscription has ended
			case change == nil:
				m.load()
			default:
				m.apply(change)
			}
		case err, ok := <-errs:
			if !ok {
				errs = nil
				continue
			}
			report(err)
		}
	}
}

func (m *hashmap) apply(change []byte) {
	var op operation
	strict := json.NewDecoder(bytes.NewReader(change))
	strict.DisallowUnknownFields()
	if err := strict.Decode(&op); err != nil {
		m.missed = err // the provider now refuses
		report(err)
		return
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if op.Delete {
		delete(m.data, op.Key)
	} else {
		m.data[op.Key] = op.Value
	}
}

func (m *hashmap) load() {
	m.encoded = nil
	snapshot, err := m.consume() // may call m.snapshot, so hold no lock
	own := m.encoded != nil && bytes.Equal(snapshot, m.encoded)
	if m.encoded = nil; own {
		return // decoding would only build a second, equal map
	}
	data := make(map[string]string)
	if err == nil && len(snapshot) > 0 {
		err = json.Unmarshal(snapshot, &data)
	}
	if m.missed = err; err != nil {
		report(err)
		return
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	m.data = data
}

func (m *hashmap) snapshot() (_ []byte, err error) {
	if m.missed != nil {
		return nil, m.missed // never publish an incomplete copy
	}
	m.encoded, err = json.Marshal(m.data)
	return m.encoded, err
}

func report(err error) {
	var p *copycat.ProposalError
	switch {
	case !errors.As(err, &p):
		slog.Warn("warning", "error", err)
	case errors.Is(err, copycat.ErrOutcomeUnknown):
		slog.Error("outcome unknown", "proposal", string(p.Proposal))
	default:
		slog.Error("never committed", "proposal", string(p.Proposal), "error", p.Err)
	}
}

func startNode(dir string, change func(*copycat.Config)) (copycat.CopyCat, error) {
	config := copycat.DefaultConfig()
	config.Hostname = "10.1.0.1" // how other nodes reach this one
	config.CopyCatDataDir = "/var/lib/myapp/copycat"
	config.DataCenter = "berlin"
	config.Profile = copycat.WAN
	config.PeersToContact = []string{"10.2.0.1:12983", "10.3.0.1:12983"}
	config.Logger = slog.Default()

	config.Hostname, config.PeersToContact, config.CopyCatDataDir = "127.0.0.1", nil, dir
	change(config)

	cc, err := copycat.NewCopyCat(config)
	if err != nil {
		return nil, err
	}

	return cc, nil
}

// TestGuideCode runs the guide's map on one node.
func TestGuideCode(t *testing.T) {
	t.Parallel()
	cc, err := startNode(t.TempDir(), func(c *copycat.Config) {
		c.CopyCatPort, c.GossipPort, c.Profile = 0, 0, copycat.Local
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(cc.Shutdown)
	m, err := subscribe(cc)
	if err != nil {
		t.Fatal(err)
	}
	if err := m.put("cat", "copy"); err != nil {
		t.Fatal(err)
	}
	deadline := time.Now().Add(2 * time.Minute)
	tick := time.NewTicker(5 * time.Millisecond)
	defer tick.Stop()
	for m.get("cat") != "copy" {
		if time.Now().After(deadline) {
			t.Fatal("the change has not come back")
		}
		<-tick.C
	}
	close(m.proposeCh)
	<-m.ended
	if err := m.put("too", "late"); !errors.Is(err, copycat.ErrClosed) {
		t.Errorf("put after the end: %v", err)
	}
}

// TestGuideMapPassesNoWrongCopyOn: one that could not load a snapshot makes none, until it has loaded another.
func TestGuideMapPassesNoWrongCopyOn(t *testing.T) {
	t.Parallel()
	m := &hashmap{}
	for _, snapshot := range []string{"of a newer program", "{}"} {
		m.consume = func() ([]byte, error) { return []byte(snapshot), nil }
		m.load()
		if _, err := m.snapshot(); (err == nil) != (snapshot == "{}") {
			t.Errorf("after %q: %v", snapshot, err)
		}
	}
}

func TestGuideMapRefusesSnapshotsAfterAnUnknownChange(t *testing.T) {
	t.Parallel()
	for change, refused := range map[string]bool{`{"Key":"cat"}`: false, `{"Key":"cat","TTL":1}`: true, "not JSON": true} {
		m := &hashmap{data: map[string]string{}}
		m.apply([]byte(change))
		m.apply([]byte(`{"Key":"mouse"}`))
		if _, err := m.snapshot(); (err != nil) != refused {
			t.Errorf("after %s: %v", change, err)
		}
	}
}

func TestGuideMapDecodesOnlyOthersSnapshots(t *testing.T) {
	t.Parallel()
	data := map[string]string{"cat": "asleep"}
	m := &hashmap{data: data}
	m.consume = m.snapshot
	m.load()
	if data["cat"] = "awake"; m.get("cat") != "awake" || m.encoded != nil {
		t.Error("the map has decoded or kept its own snapshot")
	}
	m.consume = func() ([]byte, error) { return []byte(`{"cat":"asleep"}`), nil }
	if m.load(); m.get("cat") != "asleep" {
		t.Error("the map has skipped a snapshot that equals an earlier one of its own")
	}
}
