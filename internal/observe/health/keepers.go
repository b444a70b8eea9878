package health

import (
	"fmt"
	"sync"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/observe/condition"
)

// StuckKeepers records the keepers whose reopening takes long. It is safe for concurrent use.
type StuckKeepers struct {
	mu    sync.Mutex
	stuck map[*stuckKeeper]bool
}

type stuckKeeper struct {
	structure id.Structure
	cause     func() error
}

// Add records a keeper until resolved is called. cause must not block.
func (k *StuckKeepers) Add(s id.Structure, cause func() error) (resolved func()) {
	keeper := &stuckKeeper{s, cause}
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.stuck == nil {
		k.stuck = make(map[*stuckKeeper]bool)
	}
	k.stuck[keeper] = true
	return func() {
		k.mu.Lock()
		defer k.mu.Unlock()
		delete(k.stuck, keeper)
	}
}

// causes has one keeper's cause for each structure.
func (k *StuckKeepers) causes() map[id.Structure]error {
	k.mu.Lock()
	defer k.mu.Unlock()
	causes := make(map[id.Structure]error, len(k.stuck))
	for keeper := range k.stuck {
		causes[keeper.structure] = keeper.cause()
	}
	return causes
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
