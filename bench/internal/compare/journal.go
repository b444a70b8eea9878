package compare

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"os"
	"strings"
	"time"

	"github.com/copycat-replication/copycat/bench/internal/report"
)

// journal records each run as it ends, so that an interrupted command can continue. A nil journal records nothing.
type journal struct {
	file    string
	digests map[string]string // of the programs, by system
	earlier map[runKey]record
}

// runKey identifies a run across commands.
type runKey struct {
	Case, System, Command, Dir string
	Round                      int
}

// record is a finished run.
type record struct {
	report.Result
	Key    runKey        `json:"key"`
	Digest string        `json:"program_sha256"`
	Took   time.Duration `json:"took_ns"`
}

// openJournal opens the journal beside a file of results. Without resume, it starts empty.
func openJournal(results string, resume bool, programs map[string]string) (*journal, error) {
	j := &journal{file: strings.TrimSuffix(results, ".json") + ".runs.jsonl", digests: map[string]string{}, earlier: map[runKey]record{}}
	for system, path := range programs {
		if path == "" {
			continue // it could not be built
		}
		program, err := os.ReadFile(path)
		if err != nil {
			return nil, err
		}
		j.digests[system] = fmt.Sprintf("%x", sha256.Sum256(program))
	}
	if !resume {
		return j, os.WriteFile(j.file, nil, 0o600)
	}
	all, err := report.Read[record](j.file)
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		return nil, err
	}
	for _, r := range all {
		if r.Digest == j.digests[r.Key.System] {
			j.earlier[r.Key] = r
		}
	}
	return j, nil
}

// take returns a run of an earlier command only once, so that a second attempt really runs.
func (j *journal) take(key runKey) (record, bool) {
	if j == nil {
		return record{}, false
	}
	r, found := j.earlier[key]
	delete(j.earlier, key)
	return r, found
}

func (j *journal) add(r record) error {
	if j == nil {
		return nil
	}
	r.Digest = j.digests[r.Key.System]
	return report.Append(j.file, r)
}
