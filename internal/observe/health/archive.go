package health

import (
	"errors"
	"fmt"
	"time"

	"github.com/copycat-replication/copycat/internal/observe/condition"
)

func (f *Facts) archiveConditions() (found []Condition) {
	if f.Archive.Late {
		found = append(found, Condition{
			Kind: condition.ArchiveLagging, Severity: condition.Warning,
			Cause:  fmt.Errorf("the archive is %s behind", f.Archive.Lag.Round(time.Second)),
			Remedy: "check that a node runs the archiver, and that it reaches the store; if archiving was ended on purpose, run copycat archive -end DIR",
		})
	}
	if f.Archive.Failure != "" {
		found = append(found, Condition{
			Kind: condition.ArchiveFailed, Severity: condition.Warning, Cause: errors.New(f.Archive.Failure),
			Remedy: "check the store, its permissions and its expiry rules, or the structure that is named; the archiver retries by itself",
		})
	}
	return found
}
