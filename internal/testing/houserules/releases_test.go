package houserules

import (
	"fmt"
	"strings"
	"testing"

	"github.com/copycat-replication/copycat/internal/testing/released"
)

// The manual, the API check and the benchmarks keep their own lists of the released commits.
func TestListsOfReleasesAgree(t *testing.T) {
	t.Parallel()
	for _, r := range released.All {
		for file, want := range map[string]string{
			"docs/reference/releases.md":        fmt.Sprintf("| %s | `%s` |", r.Number, r.Short),
			".ci/apidiff":                       r.Commit,
			"bench/internal/compare/release.go": r.Short,
		} {
			if !strings.Contains(readFile(t, file), want) {
				t.Errorf("%s lacks release %s: no %q", file, r.Number, want)
			}
		}
	}
}
