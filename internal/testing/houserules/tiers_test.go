package houserules

import (
	"go/build"
	"io"
	"maps"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// isSystemPackage reports whether the tests in a folder of the main module need the build tag system.
func isSystemPackage(dir string) bool {
	isQuick := slices.Contains([]string{"internal/testing/houserules", "internal/testing/publicapi", "internal/testing/whole"}, dir)
	return !isQuick && moduleOf(dir) == "." && (covers("bench/...", dir) || covers("internal/testing/...", dir))
}

// moduleOf returns the nearest folder with a go.mod.
func moduleOf(dir string) string {
	for dir != "." && !exists(dir+"/go.mod") {
		dir = path.Dir(dir)
	}
	return dir
}

// builds reports whether Go compiles a file for a system, with or without the race detector.
func builds(t *testing.T, name, text, goos string, tags ...string) bool {
	t.Helper()
	context := build.Default
	context.GOOS, context.GOARCH = goos, "amd64"
	context.OpenFile = func(string) (io.ReadCloser, error) { return io.NopCloser(strings.NewReader(text)), nil }
	return slices.ContainsFunc([][]string{tags, slices.Concat(tags, []string{"race"})}, func(tags []string) bool {
		context.BuildTags = tags
		matches, err := context.MatchFile(".", path.Base(name))
		if err != nil {
			t.Fatalf("%s: %v", name, err)
		}
		return matches
	})
}

// tierFault says why no tier, or the wrong one, builds a test file. It is empty for a file that is in order.
func tierFault(t *testing.T, name, text string) string {
	t.Helper()
	isQuick := builds(t, name, text, "linux") || builds(t, name, text, "darwin")
	isSystem := isSystemPackage(path.Dir(name))
	hasTests := regexp.MustCompile(`(?m)^func (Test|Fuzz|Example)`).MatchString(text)
	switch {
	case isSystem && isQuick:
		return "it must start with //go:build system"
	case !hasTests: // such as a helper for another system
		return ""
	case isSystem && !builds(t, name, text, "linux", "system"):
		return "go test -tags system does not build it on Linux"
	case !isSystem && !isQuick:
		return "go test ./... builds it neither on Linux nor on macOS; keep a slow test out of that with package long, not with a tag"
	}
	return ""
}

// runsModule reports whether a step of .ci/run runs the tests of a module.
func runsModule(t *testing.T, dir string) bool {
	t.Helper()
	script := readFile(t, ".ci/run")
	if path.Dir(dir) == "bench/peers" {
		listed := regexp.MustCompile(`for dir in .*\b` + path.Base(dir) + `\b`).MatchString(readFile(t, "bench/peers/check.sh"))
		return listed && strings.Contains(script, "{ bench/peers/check.sh; }")
	}
	return dir == "." || strings.Contains(script, "go -C "+dir+" test ")
}

func TestEveryTestIsInATier(t *testing.T) {
	t.Parallel()
	for name, text := range readTree(t, "_test.go") {
		if fault := tierFault(t, name, text); fault != "" {
			t.Errorf("%s: %s", name, fault)
		}
		if dir := moduleOf(path.Dir(name)); !runsModule(t, dir) {
			t.Errorf("%s: no step of .ci/run tests the module %s", name, dir)
		}
	}
}

func TestFilesOutsideTheTiersAreFound(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		name, constraint string
		inOrder          bool
	}{
		{"wal/a_test.go", "linux", true},
		{"wal/a_test.go", "race", true},
		{"wal/a_test.go", "system", false},
		{"wal/a_windows_test.go", "!race", false},
		{"internal/testing/whole/a_test.go", "system", false},
		{"internal/testing/sim/a_test.go", "system && !race", true},
		{"internal/testing/sim/a_test.go", "systems", false},
		{"internal/testing/sim/a_test.go", "linux", false},
		{"bench/internal/wan/a_test.go", "system && !linux", false},
	} {
		text := "//go:build " + c.constraint + "\n\npackage a\n\nfunc TestA(t *testing.T) {}\n"
		if fault := tierFault(t, c.name, text); (fault == "") != c.inOrder {
			t.Errorf("%+v: the fault is %q", c, fault)
		}
	}
}

// TestCILeavesNothingOut checks that .ci/run all has every step, and that a step runs each test that the others skip.
func TestCILeavesNothingOut(t *testing.T) {
	t.Parallel()
	script := readFile(t, ".ci/run")
	scheduled := []string{"build"}
	for _, list := range regexp.MustCompile(`\w*steps\w*\+?=\((.*)\)`).FindAllStringSubmatch(script, -1) {
		scheduled = append(scheduled, strings.Fields(list[1])...)
	}
	for _, step := range regexp.MustCompile(`(?m)^step_(\w+)\(`).FindAllStringSubmatch(script, -1) {
		if !slices.Contains(scheduled, step[1]) {
			t.Errorf(".ci/run never runs its step %s", step[1])
		}
		if !strings.Contains(readFile(t, "CONTRIBUTING.md"), "`"+step[1]+"`") {
			t.Errorf("CONTRIBUTING.md does not describe the step %s", step[1])
		}
	}
	skipped := regexp.MustCompile(`-skip=\^Test\((.*)\)\$`).FindStringSubmatch(script)
	if skipped == nil {
		t.Fatal("found no -skip in .ci/run")
	}
	for test := range strings.SplitSeq(skipped[1], "|") {
		if !strings.Contains(script+readFile(t, ".ci/deploy")+readFile(t, ".ci/ingress"), "must-run Test"+test+" ") {
			t.Errorf(".ci/run skips Test%s, and no step runs it", test)
		}
	}
}

func TestNightlyRunHasEveryStep(t *testing.T) {
	t.Parallel()
	nightly := []string{"race_build", "race"} // race_real does their work
	for _, job := range regexp.MustCompile(`- steps: (.*)`).FindAllStringSubmatch(readFile(t, ".github/workflows/nightly.yml"), -1) {
		nightly = append(nightly, strings.Fields(job[1])...)
	}
	var steps []string
	for _, step := range regexp.MustCompile(`(?m)^step_(\w+)\(`).FindAllStringSubmatch(readFile(t, ".ci/run"), -1) {
		steps = append(steps, step[1])
	}
	slices.Sort(nightly)
	slices.Sort(steps)
	if !slices.Equal(nightly, steps) {
		t.Errorf("the nightly workflow covers the steps %v, and .ci/run has %v", nightly, steps)
	}
}

// TestCommandsSetTheSystemTag checks the manual, the comments and the scripts. Without the tag, go test finds no test
// in a system package, and succeeds.
func TestCommandsSetTheSystemTag(t *testing.T) {
	t.Parallel()
	files := manual(t)
	maps.Copy(files, readTree(t, ".go"))
	scripts, err := os.ReadDir(filepath.Join(moduleRoot, ".ci"))
	if err != nil {
		t.Fatal(err)
	}
	for _, script := range scripts {
		if name := ".ci/" + script.Name(); !script.IsDir() {
			files[name] = readFile(t, name)
		}
	}
	command, pkg := regexp.MustCompile("go test [^`\n]*"), regexp.MustCompile(` \./([\w/]*\w)`)
	for name, text := range files {
		for _, line := range command.FindAllString(text, -1) {
			needsTag := slices.ContainsFunc(pkg.FindAllStringSubmatch(line, -1), func(m []string) bool { return isSystemPackage(m[1]) })
			if hasTag := strings.Contains(line, "-tags system") || strings.Contains(line, "-tags=system"); needsTag && !hasTag {
				t.Errorf("%s: this needs -tags system: %s", name, line)
			}
		}
	}
}
