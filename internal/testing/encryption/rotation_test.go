//go:build system

package encryption

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/internal/control/nodestatus"
	"github.com/copycat-replication/copycat/internal/observe/clusterstatus"
	"github.com/copycat-replication/copycat/internal/testing/virtual"
	"github.com/copycat-replication/copycat/structures/kv"
	"github.com/copycat-replication/copycat/structures/sharded"
)

func simulate(t *testing.T, nodes int, configure func(int, *copycat.Config), test func(*testing.T, *virtual.Cluster)) {
	t.Parallel()
	virtual.Run(t, virtual.Options{Nodes: nodes, Configure: func(i int, cfg *copycat.Config) {
		if cfg.NodeName = fmt.Sprint("n", i); configure != nil {
			configure(i, cfg)
		}
	}}, test)
}

// eventually is await with few polls, since a survey is costly.
func eventually(t *testing.T, lacks func() error) {
	t.Helper()
	err := lacks()
	for range 60 {
		if err == nil {
			return
		}
		time.Sleep(time.Second)
		err = lacks()
	}
	t.Fatal(err)
}

func survey(t *testing.T, c *virtual.Cluster, node int) clusterstatus.Cluster {
	ctx, target := c.Operator(within(t), node)
	return must(nodestatus.GetCluster.Call(ctx, target, struct{}{}))(t)
}

func awaitKeys(t *testing.T, c *virtual.Cluster, node int, want string) {
	t.Helper()
	eventually(t, func() error {
		if got := survey(t, c, node).Keys.String(); got != want {
			return fmt.Errorf("got %q, want %q", got, want)
		}
		return nil
	})
}

// awaitCondition waits for a condition whose text has all the parts.
func awaitCondition(t *testing.T, n copycat.CopyCat, kind copycat.ConditionKind, parts ...string) (found copycat.Condition) {
	t.Helper()
	eventually(t, func() error {
		all := n.Status().Conditions
		for _, found = range all {
			if found.Kind == kind && !slices.ContainsFunc(parts, func(part string) bool { return !strings.Contains(found.String(), part) }) {
				return nil
			}
		}
		return fmt.Errorf("no %s with %q among %v", kind, parts, all)
	})
	return found
}

func rotate(t *testing.T, ring *copycat.Keyring, to copycat.KeyID) *copycat.Keyring {
	check(t, errors.Join(ring.Add(to, secret(byte(to))), ring.Use(to)))
	return ring
}

func backupKeys(t *testing.T, cc copycat.CopyCat) string {
	var keys []string
	for _, s := range must(copycat.VerifyBackup(within(t), bytes.NewReader(backUp(t, cc)), copycat.RestoreOptions{}))(t).Structures {
		keys = append(keys, fmt.Sprint(s.Name, s.Keys))
	}
	slices.Sort(keys)
	return strings.Join(keys, " ")
}

func TestStatusShowsTheKeysOfIdleStructures(t *testing.T) {
	simulate(t, 3, nil, func(t *testing.T, c *virtual.Cluster) {
		ctx, ring := within(t), keyring(t, 1)
		must(kv.Open[string](ctx, c.Node(0), "plain"))(t)
		awaitKeys(t, c, 0, "")
		check(t, c.Node(2).CreateDataStructure(ctx, copycat.NamedID("archive"), copycat.WithVoters(1), copycat.WithPinnedDataCenters("dc3")))
		archive := must(kv.Open[string](ctx, c.Node(2), "archive", kv.WithKeyring(ring)))(t)
		must(archive.Put(ctx, "k", marker))(t)
		check(t, archive.Close(ctx))
		must(must(kv.Open[string](ctx, c.Node(0), "orders", kv.WithKeyring(ring)))(t).Put(ctx, "k", marker))(t)
		rotate(t, ring, 2)
		awaitKeys(t, c, 0, "the cluster needs key 1 for archive; key 2 for orders")
		if got := backupKeys(t, c.Node(0)); got != "archive[1] orders[2] plain[]" {
			t.Errorf("the backup lists %s", got)
		}

		c.Kill(2)
		awaitKeys(t, c, 0, "unknown, because node n2 does not answer; the cluster needs at least key 2 for orders")
		check(t, c.Start(2))
		must(kv.Open[string](within(t), c.Node(2), "archive", kv.WithKeyring(ring)))(t)
		awaitKeys(t, c, 0, "the cluster needs key 2 for archive, orders")
	})
}

func TestOneWrongKeyringStopsNobody(t *testing.T) {
	simulate(t, 4, nil, func(t *testing.T, c *virtual.Cluster) {
		rings := []*copycat.Keyring{keyring(t, 1), keyring(t, 1), keyring(t, 1), rotate(t, keyring(t, 1), 2)}
		var maps []*kv.Map[string]
		var stores []*sharded.Store[string]
		for i, ring := range rings {
			maps = append(maps, must(kv.Open[string](within(t), c.Node(i), "orders", kv.WithKeyring(ring)))(t))
			must(maps[i].Put(within(t), "k", marker))(t)
			stores = append(stores, must(sharded.Open[string](within(t), c.Node(i), "users", sharded.WithShards(1), sharded.WithKeyring(ring)))(t))
		}
		writeAll := func(from int) {
			t.Helper()
			for i := from; i < len(rings); i++ {
				must(maps[i].Put(within(t), "k", marker))(t)
				must(stores[i].Put(within(t), fmt.Sprint(i), marker))(t)
			}
		}
		check(t, stores[3].Grow(within(t), 3)) // new shards must not get the new key either
		for _, name := range []string{`"orders"`, `"users"`} {
			if blocked := awaitCondition(t, c.Node(3), copycat.ConditionRotationBlocked, name, "key 2", "n0", "n1", "n2"); !errors.Is(blocked.Cause, copycat.ErrKeyMissing) {
				t.Errorf("the cause is %v", blocked.Cause)
			}
		}
		writeAll(0)
		awaitKeys(t, c, 0, "the cluster needs key 1 for orders, users")

		for _, ring := range rings[:3] {
			check(t, ring.Add(2, secret(2)))
		}
		awaitKeys(t, c, 0, "the cluster needs key 2 for orders, users")
		writeAll(0)
		if got := backupKeys(t, c.Node(0)); strings.Count(got, "[2]") != 5 {
			t.Errorf("the backup lists %s", got)
		}
		if left := fmt.Sprint(c.Node(3).Status().Conditions); strings.Contains(left, "rotation") {
			t.Errorf("after the rotation: %s", left)
		}

		for _, ring := range rings[1:] {
			check(t, ring.Add(3, secret(3)))
		}
		check(t, rings[3].Force(3))
		awaitKeys(t, c, 1, "the cluster needs key 3 for orders, users")
		writeAll(1)
		wantKeyError(t, errOf(maps[0].Put(within(t), "k", marker)), copycat.ErrKeyMissing)
		wantKeyError(t, errOf(stores[0].Put(within(t), "k", marker)), copycat.ErrKeyMissing)
	})
}
