package hosttest_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/copycat-replication/copycat/internal/testing/rig"
	"github.com/copycat-replication/copycat/raftgroup/api"
)

// restoringProxy is a proxy that counts the calls of Restore.
type restoringProxy struct{ slowRestorer }

func (*restoringProxy) ActsForAnotherProcess() {}

func TestProxyLoadsNoSnapshot(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := rig.New(t, 1, 1)
		s := c.Born(rig.Structure(9), 1, api.Options{SnapshotEntries: 5})
		host := c.Nodes[0].Host
		write := func(m api.StateMachine) {
			sub, err := host.Subscribe(api.SubscriptionConfig{Structure: s, Machine: m, AllowEmpty: true})
			for i := 0; i < 10 && err == nil; i++ {
				_, err = sub.ProposeAndWait(t.Context(), []byte("change"))
			}
			if err != nil {
				t.Fatal(err)
			}
		}
		write(new(slowRestorer))
		c.Wait(time.Minute, "a snapshot", func() bool {
			st, _ := host.GroupStatus(s)
			return st.Snapshot.Commits > 0
		})
		var proxy restoringProxy
		write(&proxy)
		if loads := proxy.restores.Load(); loads != 0 {
			t.Errorf("the proxy has loaded %d snapshots", loads)
		}
	})
}
