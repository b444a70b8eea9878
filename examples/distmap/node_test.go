package main

import (
	"context"
	"fmt"
	"log/slog"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/copycattest"
	"github.com/copycat-replication/copycat/internal/control/operator"
	"github.com/copycat-replication/copycat/internal/testing/long"
)

// TestRebuiltUnderNode: an operator rebuilds the map from the directory of one node, which
// lacks a key that the other two have. They drop it, and go on with the map as it is now.
func TestRebuiltUnderNode(t *testing.T) {
	long.Only(t)
	if testing.Short() {
		t.Skip("starts processes")
	}
	t.Parallel()
	processes := startThree(t)
	put := func(p *process, key string) {
		t.Helper()
		if _, err := call(http.MethodPut, p.url+"/keys/"+key, "value"); err != nil {
			t.Fatal(err)
		}
	}
	put(processes[0], "kept")
	same(t, processes, map[string]string{"kept": "value"})
	survivor := processes[0]
	survivor.terminate(t)
	put(processes[1], "lost")
	same(t, processes[1:], map[string]string{"kept": "value", "lost": "value"})

	// As "copycat recover -force" does.
	cases, _, err := operator.Cases([]string{survivor.dir}, false)
	if err != nil {
		t.Fatal(err)
	}
	cases = slices.DeleteFunc(cases, func(c operator.Case) bool { return c.Structure != mapID })
	if err := operator.Rebuild(survivor.dir, cases, "test", time.Now(), func(operator.Record) {}); err != nil {
		t.Fatal(err)
	}
	survivor.start(t)
	eventually(t, "the rebuilt map on all nodes", func() (bool, string) {
		for _, p := range processes {
			if have, err := p.keys(); err != nil || len(have) != 1 || have["kept"] != "value" {
				return false, fmt.Sprintf("%s has %v, %v", p.name, have, err)
			}
		}
		return true, ""
	})
	for _, p := range processes {
		put(p, "through-"+p.name)
	}
	same(t, processes, map[string]string{"kept": "value", "through-a": "value", "through-b": "value", "through-c": "value"})
	for _, p := range processes {
		p.terminate(t)
	}
}

// TestDeletedUnderNode: a node whose map was deleted says so, and goes on once the map exists again.
func TestDeletedUnderNode(t *testing.T) {
	long.Only(t)
	t.Parallel()
	other := copycattest.StartCluster(t, 1).Nodes[0]
	log := slog.New(slog.NewTextHandler(t.Output(), nil))
	c := copycat.DefaultConfig()
	c.CopyCatPort, c.GossipPort, c.Profile, c.Logger = 0, 0, copycat.Local, log
	c.CopyCatDataDir, c.PeersToContact = t.TempDir(), []string{other.Status().GossipAddress}
	ready, ended := &readyLine{got: make(chan map[string]string, 1)}, make(chan error, 1)
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	go func() {
		ended <- runNode(ctx, options{node: "a", config: c, http: "127.0.0.1:0", timeout: time.Second}, ready, log)
	}()
	var url string
	select {
	case fields := <-ready.got:
		url = fields["http"] + "/keys/key"
	case err := <-ended:
		t.Fatal(err)
	}
	id, err := copycat.ParseID(mapID)
	if err != nil {
		t.Fatal(err)
	}
	if err := other.DeleteDataStructure(t.Context(), id); err != nil {
		t.Fatal(err)
	}
	eventually(t, "a refusal that names the deletion", func() (bool, string) {
		body, err := call(http.MethodGet, url, "")
		answer := fmt.Sprintf("%s %v", body, err)
		return err != nil && strings.Contains(answer, copycat.ErrDeleted.Error()), answer
	})
	if err := other.CreateDataStructure(t.Context(), id); err != nil {
		t.Fatal(err)
	}
	eventually(t, "a write to the new map", func() (bool, string) {
		_, err := call(http.MethodPut, url, "value")
		return err == nil, fmt.Sprint(err)
	})
	stop()
	if err := <-ended; err != nil {
		t.Errorf("the node ended with %v", err)
	}
}
