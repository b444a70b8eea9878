// Package testenv keeps tests independent of the environment of the shell that runs them.
package testenv

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime"
	"strings"
	"testing"
)

// testSwitch matches the variables that configure the tests and their child processes, and not the product.
// Begin the name of a new one with COPYCAT_TEST_.
var testSwitch = regexp.MustCompile(`^COPYCAT_(TEST_.*|PROCRIG_.*|LONG|REQUIRE_RELEASE|CHROMIUM)$`)

// ClearSettings unsets the product's COPYCAT_ variables, and moves the user's key out of the home directory. Call it in
// TestMain if the tests start a real node, parse a node's flags or run the CLI, after the branch for a child process,
// which gets its settings from a test.
func ClearSettings() error {
	failures := []error{moveConfigDir()}
	for _, pair := range os.Environ() {
		name, _, _ := strings.Cut(pair, "=")
		if strings.HasPrefix(strings.ToUpper(name), "COPYCAT_") && !testSwitch.MatchString(name) {
			failures = append(failures, os.Unsetenv(name))
		}
	}
	return errors.Join(failures...)
}

// moveConfigDir points os.UserConfigDir at a directory that all tests of this user and their child processes share.
// The go command, which some tests run, keeps its settings and caches.
func moveConfigDir() error {
	var failures []error
	kept := []string{"GOENV", "GOCACHE", "GOPATH"}
	if out, err := exec.CommandContext(context.Background(), "go", append([]string{"env"}, kept...)...).Output(); err == nil {
		for i, value := range strings.SplitN(strings.TrimSpace(string(out)), "\n", len(kept)) {
			failures = append(failures, os.Setenv(kept[i], value))
		}
	}
	dir := filepath.Join(os.TempDir(), fmt.Sprint("copycat-tests-", os.Geteuid()))
	return errors.Join(append(failures, os.Setenv(ConfigDirVariable(), dir))...)
}

// ConfigDirVariable names the variable from which os.UserConfigDir derives its result.
func ConfigDirVariable() string {
	switch runtime.GOOS {
	case "darwin":
		return "HOME"
	case "windows":
		return "AppData"
	}
	return "XDG_CONFIG_HOME"
}

// Run calls ClearSettings, runs the tests, and returns the exit code.
func Run(m *testing.M) int {
	if err := ClearSettings(); err != nil {
		fmt.Fprintln(os.Stderr, err)
		return 1
	}
	return m.Run()
}

// SocketDir is t.TempDir for a directory with a Unix socket, whose path may have only about 100 bytes. That of
// t.TempDir holds the test's name and TMPDIR, which has 49 bytes on macOS.
func SocketDir(t testing.TB) string {
	t.Helper()
	const maxParent = 60
	parent := os.TempDir()
	if len(parent) > maxParent && runtime.GOOS != "windows" {
		parent = "/tmp"
	}
	dir, err := os.MkdirTemp(parent, "cc")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := os.RemoveAll(dir); err != nil {
			t.Error(err)
		}
	})
	return dir
}
