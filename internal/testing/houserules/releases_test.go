package houserules

import (
	"fmt"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/copycat-replication/copycat/internal/testing/released"
)

const releasePage = "docs/design/releasing.md"

// The manual, a go.mod and the CLI cannot read the list of releases, so they repeat parts of it.
func TestListsOfReleasesAgree(t *testing.T) {
	t.Parallel()
	lines := regexp.MustCompile(`(?m)^[^#\n]`).FindAllString(readFile(t, "internal/testing/released/releases.txt"), -1)
	if len(lines) != len(released.All) {
		t.Errorf("releases.txt has %d entries, of which %d are well-formed", len(lines), len(released.All))
	}
	manual, version := readFile(t, "changelog/upgrading.md"), readFile(t, "internal/sys/release/release.go")
	for _, r := range released.All {
		if !strings.HasPrefix(r.Commit, r.Short) {
			t.Errorf("release %s: %s does not abbreviate %s", r.Number, r.Short, r.Commit)
		}
		if row := fmt.Sprintf("| %s | `%s` | %d |", r.Number, r.Short, r.Level); !strings.Contains(manual, row) {
			t.Errorf("changelog/upgrading.md lacks the row %q", row)
		}
		if strings.Contains(version, `"`+r.Number+`-dev"`) {
			t.Errorf("internal/sys/release says that release %s is still to come", r.Number)
		}
	}
	if fault := requirementFault(t, readFile(t, "hashiraft/go.mod")); fault != "" {
		t.Errorf("hashiraft/go.mod %s. %s has the command.", fault, releasePage)
	}
}

// A node can refuse a release only if their handshakes differ. It accepts the last release's, and no older one.
func TestEachReleaseRaisesTheProtocolVersion(t *testing.T) {
	t.Parallel()
	const path = "internal/transport/record.go"
	last := released.Last()
	before, err := git("show", last.Commit+":"+path)
	if err != nil && os.Getenv("COPYCAT_REQUIRE_RELEASE") == "" {
		t.Skipf("the git history lacks the latest release: %v", err)
	}
	constant := func(source, name string) (value int) {
		_, rest, _ := strings.Cut(source, "\t"+name+" ")
		if _, err := fmt.Sscanf(strings.TrimSpace(rest), "= %d", &value); err != nil {
			t.Fatalf("%s has no constant %s: %v", path, name, err)
		}
		return value
	}
	now, minor := readFile(t, path), constant(before, "versionMinor")
	if got := constant(now, "versionMinor"); got <= minor {
		t.Errorf("versionMinor in %s is %d, and release %s has %d: raise it", path, got, last.Number, minor)
	}
	if got := constant(now, "oldestMinor"); got != minor {
		t.Errorf("oldestMinor in %s is %d: set it to %d, the version of release %s", path, got, minor, last.Number)
	}
}

// requiredCore captures the time and the commit of the pseudo-version that a go.mod requires of the library.
var requiredCore = regexp.MustCompile(`(?m)^\tgithub.com/copycat-replication/copycat v0\.0\.0-(\d{14})-([0-9a-f]{12})$`)

// requirementFault says what is wrong with the library that hashiraft's go.mod requires, or returns "". A module that
// imports only hashiraft gets that library. It must be the latest release, or a later commit of this history.
func requirementFault(t *testing.T, goMod string) string {
	t.Helper()
	last, found := released.Last(), requiredCore.FindStringSubmatch(goMod)
	if found == nil {
		return "requires no pseudo-version of the library"
	}
	if _, err := git("cat-file", "-e", last.Commit); err != nil && os.Getenv("COPYCAT_REQUIRE_RELEASE") == "" {
		t.Skipf("the git history lacks the latest release: %v", err)
	}
	stamp, commit := found[1], found[2]
	if _, err := git("merge-base", "--is-ancestor", commit, "HEAD"); err != nil {
		return fmt.Sprintf("requires %s, which is not in this history", commit)
	}
	if _, err := git("merge-base", "--is-ancestor", last.Commit, commit); err != nil {
		return fmt.Sprintf("requires %s, which lacks the latest release, %s", commit, last.Short)
	}
	if want, err := git("show", "-s", "--date=format-local:%Y%m%d%H%M%S", "--format=%cd", commit); err != nil || stamp != want {
		return fmt.Sprintf("dates %s to %s, and Go accepts only its commit time, %s", commit, stamp, want)
	}
	return ""
}

func TestWrongRequirementsAreFound(t *testing.T) {
	t.Parallel()
	versionOf := func(commit string) string {
		version, err := git("show", "-s", "--date=format-local:%Y%m%d%H%M%S", "--format=v0.0.0-%cd-%H", commit)
		if err != nil {
			t.Skipf("the git history lacks %s: %v", commit, err)
		}
		return version[:len("v0.0.0-20060102150405-0123456789ab")]
	}
	last := released.Last().Commit
	for _, c := range []struct{ version, want string }{
		{versionOf(last), ""},
		{versionOf("HEAD"), ""},
		{versionOf(last + "^"), "lacks the latest release"},
		{"v0.0.0-20060102150405-0123456789ab", "not in this history"},
		{"v0.0.0-20060102150405-" + last[:12], "commit time"},
		{"v0.0.0", "no pseudo-version"},
	} {
		got := requirementFault(t, "\tgithub.com/copycat-replication/copycat "+c.version+"\n")
		if !strings.Contains(got, c.want) || (got == "") != (c.want == "") {
			t.Errorf("%s: %q, want %q", c.version, got, c.want)
		}
	}
}

// A release is the commit whose changelog has no unreleased section. Go ignores the replace line of a module that it
// fetches, so the release's hashiraft runs on the library that its go.mod requires.
func TestReleasedAdapterRequiresTheReleasesLibrary(t *testing.T) {
	t.Parallel()
	lacking := lackingAtRelease(t, "", func(path string) string { return readFile(t, path) })
	if len(lacking) > 0 {
		t.Errorf("this is a release, but hashiraft/go.mod requires a library without its changes to %s. See %s.",
			strings.Join(lacking, ", "), releasePage)
	}
}

func TestReleaseWithAnOlderLibraryIsFound(t *testing.T) {
	t.Parallel()
	lackingAt := func(commit string) []string {
		return lackingAtRelease(t, commit, func(path string) string {
			text, err := git("show", commit+":"+path)
			if err != nil {
				t.Skipf("the git history lacks %s: %v", commit, err)
			}
			return text
		})
	}
	const release = "fdbf00a9" // 0.12, whose hashiraft requires a library of 0.12-dev
	lacking := lackingAt(release)
	if !slices.Contains(lacking, "internal/sys/release/release.go") {
		t.Errorf("the release number is not among the lacking files: %v", lacking)
	}
	for _, path := range lacking {
		if strings.HasSuffix(path, "_test.go") || strings.HasSuffix(path, ".md") || strings.HasPrefix(path, "bench/") {
			t.Errorf("%s counts as the library's code", path)
		}
	}
	if lacking := lackingAt(release + "^"); len(lacking) > 0 {
		t.Errorf("the commit before the release is held to its rule: %v", lacking)
	}
}

// libraryFiles are git's pathspecs for what a program that imports the library can compile.
var libraryFiles = []string{
	":/*.go", ":/go.mod", ":/admin/page",
	":!/*_test.go", ":!/*/testdata/*", ":!/bench", ":!/examples", ":!/hashiraft",
}

// lackingAtRelease lists the library's files that differ between a release and the commit that its hashiraft requires.
// It returns nil between releases. An empty commit is the working tree, and read returns a file of that tree.
func lackingAtRelease(t *testing.T, commit string, read func(path string) string) []string {
	t.Helper()
	if strings.Contains(read("CHANGELOG.md"), "\n## Unreleased\n") {
		return nil
	}
	required := requiredCore.FindStringSubmatch(read("hashiraft/go.mod"))
	if required == nil {
		t.Fatal("hashiraft/go.mod requires no pseudo-version of the library")
	}
	if _, err := git("cat-file", "-e", required[2]); err != nil && os.Getenv("COPYCAT_REQUIRE_RELEASE") == "" {
		t.Skipf("the git history lacks the required commit: %v", err)
	}
	args := []string{"diff", "--name-only", required[2]}
	if commit != "" {
		args = append(args, commit)
	}
	paths, err := git(slices.Concat(args, []string{"--"}, libraryFiles)...)
	if err != nil {
		t.Fatalf("git %s: %v", strings.Join(args, " "), err)
	}
	return strings.Fields(paths)
}

// git runs in UTC, the zone of pseudo-versions.
func git(args ...string) (string, error) {
	cmd := exec.Command("git", args...)
	cmd.Env = append(os.Environ(), "TZ=UTC")
	out, err := cmd.Output()
	return strings.TrimSpace(string(out)), err
}
