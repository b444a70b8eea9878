package hosttest_test

import (
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/testing/rig"
	"github.com/copycat-replication/copycat/raftgroup"
	"github.com/copycat-replication/copycat/raftgroup/api"
	"github.com/copycat-replication/copycat/wal"
)

// toldDirectory remembers what it was told last.
type toldDirectory struct {
	api.Directory
	mu   sync.Mutex
	last []api.Hosted
}

func (d *toldDirectory) PublishChanges(hosted []api.Hosted, gone []id.Group) {
	d.mu.Lock()
	d.last = hosted
	d.mu.Unlock()
	d.Directory.PublishChanges(hosted, gone)
}

// blockingLog keeps the step of a replica waiting that writes entries.
type blockingLog struct{ api.LogStore }

func (l blockingLog) Submit(updates []wal.Update, done func(error)) {
	if len(updates[0].Entries) > 0 {
		time.Sleep(time.Second)
	}
	l.LogStore.Submit(updates, done)
}

// TestPublishAmidAStep: the directory is told of the replicas here while the step goes on
// in which one of them has begun to lead. It hears of that afterwards.
func TestPublishAmidAStep(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := rig.New(t, 1, 1)
		d := &toldDirectory{}
		c.Tune = func(cfg *raftgroup.Config) {
			d.Directory = cfg.Directory
			cfg.Directory, cfg.Log = d, blockingLog{cfg.Log}
		}
		c.Born(rig.Structure(9), 1, api.Options{})
		awaitLeader(c, rig.Structure(9))
		time.Sleep(10 * time.Second)
		c.StopAll()
		if len(d.last) != 1 || !d.last[0].Leader || !d.last[0].Voter {
			t.Errorf("the directory knows %+v", d.last)
		}
	})
}
