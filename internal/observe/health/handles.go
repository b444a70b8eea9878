package health

import (
	"fmt"
	"maps"
	"slices"
	"sync"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/observe/condition"
	"github.com/dustin/go-humanize/english"
)

// Faults lists the handles that the monitor asks for one kind of fault. It is safe for concurrent use.
type Faults struct {
	mu      sync.Mutex
	sources map[*faultSource]bool
}

type faultSource struct {
	structure id.Structure
	cause     func() error
}

// Add lists a handle until remove is called. cause is nil while the handle has no fault, and must not block.
func (k *Faults) Add(s id.Structure, cause func() error) (remove func()) {
	source := &faultSource{s, cause}
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.sources == nil {
		k.sources = make(map[*faultSource]bool)
	}
	k.sources[source] = true
	return func() {
		k.mu.Lock()
		defer k.mu.Unlock()
		delete(k.sources, source)
	}
}

// causes has one handle's cause for each structure with the fault.
func (k *Faults) causes() map[id.Structure]error {
	k.mu.Lock()
	defer k.mu.Unlock()
	causes := make(map[id.Structure]error)
	for source := range k.sources {
		if cause := source.cause(); cause != nil {
			causes[source.structure] = cause
		}
	}
	return causes
}

// databaseConditions name no structure: the database is a part of this node, so clients should use another node.
func (f *Facts) databaseConditions() []Condition {
	if len(f.FailedDatabases) == 0 {
		return nil
	}
	first := slices.MinFunc(slices.Collect(maps.Keys(f.FailedDatabases)), func(a, b id.Structure) int { return slices.Compare(a[:], b[:]) })
	return []Condition{{
		Kind: condition.DatabaseFailed, Severity: condition.Critical,
		Cause:  fmt.Errorf("%s failed: %w", english.Plural(len(f.FailedDatabases), "durable state machine has", "durable state machines have"), f.FailedDatabases[first]),
		Remedy: "repair the database or its disk, or run a version that knows the change; KeepOpen then resumes by itself, and any other program must subscribe again",
	}}
}

// keeperConditions are warnings, because a program that waits gives no wrong answers.
func (f *Facts) keeperConditions() (found []Condition) {
	for s, cause := range f.StuckKeepers {
		found = append(found, Condition{
			Kind: condition.KeeperStuck, Severity: condition.Warning, Structure: s,
			Cause:  fmt.Errorf("KeepOpen cannot reopen the structure, and the program's calls wait: %w", cause),
			Remedy: "correct the cause: give the program the missing key, or restore the structure; the keeper retries by itself",
		})
	}
	return found
}

// backlogConditions are warnings also when the log is full, because the consumer must keep running to free it.
func (f *Facts) backlogConditions() (found []Condition) {
	for s, cause := range f.Backlogs {
		found = append(found, Condition{
			Kind: condition.ConsumerBehind, Severity: condition.Warning, Structure: s, Cause: cause,
			Remedy: "run the consumer, or move or delete it with copycat consumers; appends to a full log wait for it",
		})
	}
	return found
}
