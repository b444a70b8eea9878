package houserules

import (
	"fmt"
	"regexp"
	"strings"
	"testing"

	"github.com/copycat-replication/copycat/internal/testing/released"
)

// The manual, a go.mod and the CLI cannot read the list of releases, so they repeat parts of it.
func TestListsOfReleasesAgree(t *testing.T) {
	t.Parallel()
	lines := regexp.MustCompile(`(?m)^[^#\n]`).FindAllString(readFile(t, "internal/testing/released/releases.txt"), -1)
	if len(lines) != len(released.All) {
		t.Errorf("releases.txt has %d entries, of which %d are well-formed", len(lines), len(released.All))
	}
	manual, version := readFile(t, "docs/reference/releases.md"), readFile(t, "internal/sys/release/release.go")
	for _, r := range released.All {
		if !strings.HasPrefix(r.Commit, r.Short) {
			t.Errorf("release %s: %s does not abbreviate %s", r.Number, r.Short, r.Commit)
		}
		if row := fmt.Sprintf("| %s | `%s` | %d |", r.Number, r.Short, r.Level); !strings.Contains(manual, row) {
			t.Errorf("docs/reference/releases.md lacks the row %q", row)
		}
		if strings.Contains(version, `"`+r.Number+`-dev"`) {
			t.Errorf("internal/sys/release says that release %s is still to come", r.Number)
		}
	}
	// A module that imports only hashiraft gets the library that hashiraft requires.
	if last := released.Last(); !strings.Contains(readFile(t, "hashiraft/go.mod"), "-"+last.Commit[:12]) {
		t.Errorf("hashiraft/go.mod must require the latest release, %s", last.Short)
	}
}
