package health

import (
	"errors"
	"fmt"
	"time"

	"github.com/copycat-replication/copycat/internal/node/cluster/archiving"
	"github.com/copycat-replication/copycat/internal/observe/condition"
)

func (f *Facts) archiveConditions() (found []Condition) {
	if f.Archive.Late {
		found = append(found, Condition{
			Kind: condition.ArchiveLagging, Severity: condition.Warning,
			Cause:  fmt.Errorf("the archive is %s behind", f.Archive.Lag.Round(time.Second)),
			Remedy: "check that a node runs the archiver, and that it reaches the store; if archiving was ended on purpose, run copycat archive -end DIR" + condition.WhereDir,
		})
	}
	if f.Archive.Failure != "" {
		found = append(found, Condition{
			Kind: condition.ArchiveFailed, Severity: condition.Warning, Cause: errors.New(f.Archive.Failure),
			Remedy: archiveRemedy(f.Archive.Cause),
		})
	}
	return found
}

func archiveRemedy(cause archiving.Cause) string {
	switch cause {
	case archiving.CauseQuorum:
		return condition.ArchiveQuorumRemedy
	case archiving.CauseDirectory:
		return "mount the share; if the directory was emptied on purpose, begin a new archive there with copycat archive -end DIR" + condition.WhereDir
	case archiving.CauseLoss:
		return "find out what has deleted the objects, such as an expiry rule, and check with copycat archive what is left; this warning ends after an hour"
	case archiving.CauseSplit:
		return "mount the same share on all nodes; this warning ends an hour later"
	case archiving.CauseRollback:
		return "if the disks were rolled back, the lost changes can be restored from an earlier time; this warning ends after an hour"
	case archiving.CauseStep, archiving.CauseSeal:
		return "check the nodes' clocks; copycat archive lists the times under which the moments were archived; this warning ends an hour after the last step"
	case archiving.CauseAmbiguous:
		return "copycat archive describes the timelines; stop any other cluster that archives there, and move the folders of the timelines that you have abandoned out of the archive; until then, restore with -timeline"
	default:
		return "check the store, its speed, its permissions and its expiry rules; the archiver retries by itself"
	}
}
