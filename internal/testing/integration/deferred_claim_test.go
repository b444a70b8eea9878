//go:build system

package integration

import (
	"crypto/rand"
	"testing"
	"time"

	"github.com/copycat-replication/copycat/internal/node/disk/datadir"
)

// Without the claim, the node would create the voter again after losing it: see catalog.TestLostVoterIsNotRecreated.
func TestDeferredVoterIsClaimedOnDisk(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		nodes, configs := startServers(t, "berlin", "paris", "oslo")
		nodes[2].Shutdown()
		l := newList(t, nodes[1], sampleID)
		l.Propose <- []byte("before")
		l.WaitFor(1)
		returned := start(t, configs[2])
		newList(t, returned, sampleID).WaitFor(1)
		returned.Shutdown()

		dir, err := datadir.Open(diskOf(t, configs[2]), configs[2].CopyCatDataDir, time.Now(), rand.Reader)
		if err != nil {
			t.Fatal(err)
		}
		if claims := dir.Identity().Claims; len(claims) != 1 {
			t.Errorf("claims on disk: %v, want one", claims)
		}
		if err := dir.Close(); err != nil {
			t.Error(err)
		}
	})
}
