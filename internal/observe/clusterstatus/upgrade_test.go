package clusterstatus

import (
	"strings"
	"testing"

	"github.com/copycat-replication/copycat/internal/testing/released"
)

// A cluster that release 0.13 has founded is final at level 3, and its structures may be above that.
func TestRollbackGoesToTheLastRelease(t *testing.T) {
	last := released.Last().Level
	for level, want := range map[uint32]string{1: "can go back", last: "can go back", last + 1: "newer feature in jobs"} {
		u := describeUpgrade(&UpgradeFacts{Level: last + 1, Final: 3}, &Cluster{Structures: []Structure{{Name: "jobs", Level: &level}}})
		if u.RollbackLevel != max(level, last) || !strings.Contains(u.Rollback, want) {
			t.Errorf("with a structure of level %d: %+v", level, u)
		}
	}
}

func TestFinalizingTheLastReleasesLevelEndsNoRollback(t *testing.T) {
	last := released.Last().Level
	u := describeUpgrade(&UpgradeFacts{Level: last, Final: 3}, &Cluster{})
	if u.RollbackLevel != last || !strings.Contains(u.Rollback, "can go back") || strings.Contains(u.Rollback, "until") {
		t.Errorf("%+v", u)
	}
}
