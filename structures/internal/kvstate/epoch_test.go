package kvstate

import (
	"testing"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/internal/structure/kvpb"
	"github.com/copycat-replication/copycat/internal/testing/modelrig"
)

// Until the epoch begins, an expiry has a revision that a lost history may have given to another change.
func TestExpiryIsUnsettledUntilACommandOrAnEpoch(t *testing.T) {
	t.Parallel()
	m := NewMachine()
	putAndExpire := func() {
		m.Execute(copycat.Commit{Time: time.Unix(1, 0)}, &kvpb.Command{Writes: []*kvpb.Write{{Key: []byte("k"), Ttl: 1}}})
		modelrig.Equal(t, m.SettledRevision(), m.Revision)
		m.OnTimer(copycat.Commit{Time: time.Unix(2, 0)})
		modelrig.Equal(t, m.SettledRevision(), m.Revision-1)
	}
	putAndExpire()
	putAndExpire()
	m.BeginEpoch(copycat.Epoch{Floor: 100})
	modelrig.Equal(t, m.SettledRevision(), m.Revision)
}
