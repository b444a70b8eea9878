package houserules

import (
	"maps"
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/copycat-replication/copycat/internal/testing/long"
)

// TestCIRunsEveryGuarantee checks the chain from a citation to a run: .ci/run enables the required long tests
// in all packages, each cited test is required, and each required test exists in this module or in hashiraft.
func TestCIRunsEveryGuarantee(t *testing.T) {
	t.Parallel()
	script := readFile(t, ".ci/run")
	for _, line := range []string{
		"long=" + long.CI,
		long.Variable + `=$long go test ./...`,
		long.Variable + `=$long go test -tags=system "$skip" "${system[@]}"`,
		`go -C hashiraft test ./...; }`,
	} {
		if !regexp.MustCompile(`(?m)^[^#\n]*` + regexp.QuoteMeta(line) + `( #.*)?$`).MatchString(script) {
			t.Errorf(".ci/run lacks the command: %s", line)
		}
	}
	required, err := long.Required(moduleRoot)
	if err != nil {
		t.Fatal(err)
	}
	for _, row := range rows(readFile(t, "docs/guarantees.md"), "Guarantee") {
		for test := range strings.SplitSeq(row[len(row)-1], ",") {
			if test = strings.Trim(test, " `"); !slices.Contains(required, test) {
				t.Errorf("%s: CI does not require %q", row[0], test)
			}
		}
	}
	for _, pattern := range required {
		pkg, test, _ := strings.Cut(pattern, ".")
		if pkg != "hashiraft" && exists(pkg+"/go.mod") {
			t.Errorf("%s is in another module, which go test ./... omits", pattern)
		}
		if covers("bench/...", pkg) {
			t.Errorf("%s is in bench, which the gate omits", pattern)
		}
		if !slices.ContainsFunc(slices.Collect(maps.Keys(testsIn(t, moduleRoot, pkg))), func(name string) bool {
			matches, err := path.Match(test, name)
			return err == nil && matches
		}) {
			t.Errorf("CI requires %s, which matches no test", pattern)
		}
	}
}
