package main

import (
	"errors"
	"testing"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/internal/catalog"
	"github.com/copycat-replication/copycat/internal/node"
	"github.com/copycat-replication/copycat/internal/testing/long"
)

// oldStores starts a node with 11 groups without labels. They include the stores a and b of three shards
// each and c of two, whose maps have no names.
func oldStores(t *testing.T) (copycat.CopyCat, *node.Node, string) {
	cfg := config(t, "berlin")
	expect(t, 0, "restored", "restore", "../../internal/testing/compat/testdata/2634e33e-stores.backup", cfg.CopyCatDataDir)
	cc := start(t, cfg)
	n, err := node.Of(cc)
	noError(t, err)
	return cc, n, cfg.CopyCatDataDir
}

func expectGroups(t *testing.T, cc copycat.CopyCat, want int) {
	t.Helper()
	if left, err := cc.DataStructures(t.Context()); err != nil || len(left) != want {
		t.Fatalf("%d groups, want %d: %v", len(left), want, err)
	}
}

func TestOldStoreIsFoundByName(t *testing.T) {
	t.Parallel()
	cc, _, dir := oldStores(t)
	expect(t, 1, "cannot tell", "drop", dir, copycat.NamedID("a").String(), "-yes")
	expect(t, 0, "altered", "alter", dir, "a", "-voters", "5")
	expect(t, 0, "deleted", "drop", dir, "a", "-yes")
	expectGroups(t, cc, 7)
}

func TestOldStoreIsFoundByLabel(t *testing.T) {
	long.Only(t)
	t.Parallel()
	for _, deleted := range []string{"a", "b"} {
		cc, n, _ := oldStores(t)
		noError(t, n.Catalog().SetLabels(t.Context(), []catalog.Labeled{{Structure: *copycat.NamedID("a"), Label: catalog.Label{Name: "a"}}}))
		noError(t, cc.DeleteDataStructure(t.Context(), copycat.NamedID(deleted)))
		expectGroups(t, cc, 7)
	}
}

func TestOldStoreBesideALostQuorum(t *testing.T) {
	long.Only(t)
	t.Parallel()
	cc, _, dir := oldStores(t)
	other := start(t, config(t, "paris", cc.Status().GossipAddress))
	noError(t, other.CreateDataStructure(t.Context(), copycat.NamedID("lost"), copycat.WithVoters(1), copycat.WithPinnedDataCenters("paris")))
	other.Shutdown()
	if err := cc.DeleteDataStructure(t.Context(), copycat.NamedID("c")); !errors.Is(err, copycat.ErrUnknownShards) || !errors.Is(err, copycat.ErrNoQuorum) {
		t.Errorf("by its ID: %v", err)
	}
	expect(t, 0, "deleted", "drop", dir, "c", "-yes")
	expectGroups(t, cc, 9)
}

func TestDropRefusesAShardWhileItsStoreExists(t *testing.T) {
	t.Parallel()
	cc, n, dir := oldStores(t)
	byID := copycat.NamedID("a/shard/1").String()
	expect(t, 1, "drop the store", "drop", dir, "a/shard/0", "-yes")
	expect(t, 1, "drop the store", "drop", dir, byID, "-yes")
	expectGroups(t, cc, 11)
	record, err := n.Catalog().Locate(t.Context(), *copycat.NamedID("a"))
	noError(t, err)
	noError(t, n.Catalog().DeleteRecord(t.Context(), record)) // only the map
	expect(t, 0, "deleted", "drop", dir, "a/shard/0", "-yes")
	expect(t, 0, "deleted", "drop", dir, "b", "-yes")
	expect(t, 0, "deleted", "drop", dir, "c", "-yes")
	expect(t, 0, "deleted", "drop", dir, byID, "-yes")
	expectGroups(t, cc, 1)
}
