//go:build system

package virtual

import (
	"os/exec"
	"strings"
	"testing"
)

func TestCallerIsFoundInAModuleOfAnyName(t *testing.T) {
	for _, want := range []string{"ticks.TestNight.func1", "ticks/jobs.(*Job).Run", "example%2ecom.nap", "go.dev/app.nap", "main.nap"} {
		var g goroutine
		for _, function := range []string{"internal/sync.runtime_SemacquireMutex", "time.Sleep", want, module + "/copycattest.Simulate.func2"} {
			g.stack += function + "(0x1)\n\t/src/file.go:1 +0x1\n"
		}
		if got, _ := g.caller(); got != want {
			t.Errorf("the caller is %s, want %s", got, want)
		}
	}
}

func TestAllOfTheStandardLibraryIsKnown(t *testing.T) {
	packages, err := exec.CommandContext(t.Context(), "go", "list", "std").Output()
	if err != nil {
		t.Fatal(err)
	}
	for _, path := range strings.Fields(string(packages)) {
		if path != "unsafe" && !isStandard(path+".Function") { // unsafe has no frames
			t.Errorf("standardRoots lacks %s", path)
		}
	}
}
