//go:build system

package main

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

const header = "package a\nimport \"testing\"\n"

func write(t *testing.T, file, text string) {
	t.Helper()
	if err := errors.Join(os.MkdirAll(filepath.Dir(file), 0o700), os.WriteFile(file, []byte(text), 0o600)); err != nil {
		t.Fatal(err)
	}
}

// enterRepository changes to a new module with one commit.
func enterRepository(t *testing.T) {
	t.Chdir(t.TempDir())
	t.Setenv("TMPDIR", t.TempDir())
	t.Setenv("GIT_CONFIG_GLOBAL", os.DevNull)
	write(t, "go.mod", "module example.com/a\ngo 1.27\n")
	write(t, "a_test.go", header+"func TestKept(t *testing.T) {}\nfunc TestEdited(t *testing.T) {}\n")
	write(t, "b_test.go", header+"func TestMoved(t *testing.T) {}\nfunc TestDeleted(t *testing.T) {}\n")
	for _, command := range []string{"init", "add .", "-c user.name=test -c user.email=test@example.com commit -m first"} {
		if _, err := git(t.Context(), strings.Fields(command)...); err != nil {
			t.Fatal(err)
		}
	}
}

// stress returns the command's output, with single spaces between its words.
func stress(t *testing.T, args string) (string, error) {
	var out strings.Builder
	err := run(t.Context(), strings.Fields(args), &out)
	return strings.Join(strings.Fields(out.String()), " "), err
}

func TestSelectsNewAndChangedTests(t *testing.T) {
	enterRepository(t)
	write(t, "a_test.go", header+"func TestMoved(t *testing.T) {}\nfunc TestKept(t *testing.T) {}\nfunc TestEdited(t *testing.T) { t.Log() }\n")
	write(t, "x/y/a_test.go", header+"func TestMain(m *testing.M) {}\nfunc TestNew(t *testing.T) {}\nfunc Example() {}\n")
	write(t, "x/a_plan9_test.go", header+"func TestElsewhere(t *testing.T) {}\n")
	write(t, "x/testdata/a_test.go", header+"func TestData(t *testing.T) {}\n")
	if err := os.Remove("b_test.go"); err != nil {
		t.Fatal(err)
	}
	for args, want := range map[string]string{
		"-since HEAD":          ". [TestEdited] x/y [TestNew]",
		"-since HEAD .":        ". [TestEdited]",
		"-since HEAD ./x/...":  "x/y [TestNew]",
		"-since HEAD ./x":      "no test is new or changed since HEAD",
		"-since HEAD -run New": "x/y [TestNew]",
		"-run Kept|Moved":      ". [TestKept TestMoved]",
	} {
		if got, err := stress(t, "-list "+args); got != want || err != nil {
			t.Errorf("%s: got %q, %v; want %q", args, got, err, want)
		}
	}
	for _, args := range []string{"", "-since nowhere", "-since HEAD ./nowhere", "-since HEAD -count 0", "-run Nothing"} {
		if _, err := stress(t, "-list "+args); err == nil {
			t.Errorf("%q was accepted", args)
		}
	}
}

func TestReportsFailureRates(t *testing.T) {
	enterRepository(t)
	write(t, "c_test.go", "//go:build system\n\n"+header+`import "os"
		func TestSkips(t *testing.T) { t.Skip() }
		func TestPanicsOnce(t *testing.T) {
			if os.Mkdir("ran", 0o700) == nil {
				panic("first run")
			}
		}`)
	out, err := stress(t, "-since HEAD -count 4")
	if !strings.HasPrefix(out, "25.0 % 1 of 4 failed") {
		t.Errorf("the report is %q", out)
	}
	for _, want := range []string{"TestPanicsOnce failed", "TestSkips was skipped"} {
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("the error lacks %q: %v", want, err)
		}
	}
	if out, err := stress(t, "-run Kept -time 1ns"); err != nil || !strings.HasPrefix(out, "0.0 % 0 of 1 failed") {
		t.Errorf("with a time limit, the report is %q: %v", out, err)
	}
}
