package sharded

import (
	"bytes"
	"io/fs"
	"os"
	"path/filepath"
	"testing"

	"golang.org/x/sync/errgroup"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/copycattest"
	"github.com/copycat-replication/copycat/internal/testing/long"
	"github.com/copycat-replication/copycat/internal/testing/modelrig"
)

func TestCompactErasesDeletedValuesWhileShardsAreAdded(t *testing.T) {
	long.Medium(t)
	simulate(t, 3, 2, func(t *testing.T, c *cluster) {
		const keys, secret = 20, "ann@acme.example"
		backupHasSecret := func() bool {
			var file bytes.Buffer
			modelrig.Must(copycat.Backup(c.ctx, c.Nodes[2], &file, copycat.BackupOptions{}))(t)
			return bytes.Contains(file.Bytes(), []byte(secret))
		}
		for i := range keys {
			c.put(0, testKey(i), secret)
		}
		c.put(0, "other", "bob")
		current := c.watch(1, "", "")
		before := current.Cursor()
		modelrig.Equal(t, backupHasSecret(), true)

		var growing errgroup.Group
		growing.Go(func() error { return c.stores[1].Grow(c.ctx, 4) })
		modelrig.Eventually(t, func() bool { return c.stores[0].router.settled() > 2 })
		for i := range keys {
			modelrig.Must(c.stores[0].Delete(c.ctx, testKey(i)))(t)
		}
		modelrig.Is(t, c.stores[0].Compact(c.ctx), nil)
		for range keys {
			modelrig.Equal(t, modelrig.Must(current.Next(c.ctx))(t).Type, EventDelete)
		}
		modelrig.Is(t, modelrig.Err(c.stores[1].Watch(c.ctx, "", before)), ErrCompacted)
		modelrig.Equal(t, backupHasSecret(), false)
		modelrig.Is(t, growing.Wait(), nil)
		modelrig.Equal(t, c.get(1, "other").Value, "bob")

		modelrig.Is(t, c.stores[0].Compact(c.ctx), nil)
		for _, head := range modelrig.Must(askHeads(c.ctx, c.stores[0].router, 4))(t) {
			modelrig.Equal(t, hasHistory(head), false) // so a repetition commits nothing
		}
	}, WithShards(2))
}

func TestCompactErasesFromRealFiles(t *testing.T) {
	long.Medium(t)
	t.Parallel()
	const keys, secret = 20, "ann@acme.example"
	var dirs []string
	c := serve(t, copycattest.StartCluster(t, 3, func(cfg *copycat.Config) { dirs = append(dirs, cfg.CopyCatDataDir) }), 3, WithShards(4))
	filesWithSecret := func() (found []string) {
		for _, dir := range dirs {
			modelrig.Is(t, filepath.WalkDir(dir, func(name string, _ fs.DirEntry, _ error) error {
				if content, err := os.ReadFile(name); err == nil && bytes.Contains(content, []byte(secret)) {
					found = append(found, name)
				}
				return nil
			}), nil)
		}
		return found
	}
	c.put(0, "other", "bob")
	for i := range keys {
		c.put(0, testKey(i), secret)
		modelrig.Must(c.stores[0].Delete(c.ctx, testKey(i)))(t)
	}
	modelrig.Equal(t, len(filesWithSecret()) > 0, true)
	modelrig.Is(t, c.stores[0].Compact(c.ctx), nil)
	if found := filesWithSecret(); len(found) > 0 {
		t.Errorf("the value is in %v", found)
	}
	modelrig.Equal(t, c.get(1, "other").Value, "bob")
}
