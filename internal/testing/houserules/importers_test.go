package houserules

import (
	"bytes"
	"os"
	"os/exec"
	"strings"
	"testing"
)

// Go compiles every generic type that a package can reach again in that package. It follows private fields, the
// signatures of private methods, and inlined functions. To reach the engine costs each importer about two CPU-seconds.
func TestImportersDoNotCompileTheEngine(t *testing.T) {
	t.Parallel()
	list := exec.CommandContext(t.Context(), "go", "list", "-export", "-f", "{{.Export}}", "./testdata/importer")
	list.Stderr = t.Output()
	file, err := list.Output()
	if err != nil {
		t.Fatal(err)
	}
	object, err := os.ReadFile(strings.TrimSpace(string(file)))
	if err != nil {
		t.Fatal(err)
	}
	hasMethodsOf := func(pkg string) bool { return bytes.Contains(object, []byte(module+"/"+pkg+".(*")) }
	if !hasMethodsOf("structures/kv") {
		t.Fatal("found no method of kv.Map in the object code, so the search does not work")
	}
	for _, pkg := range []string{"raftgroup/internal/replica", "raftgroup/internal/sched", "raftgroup/internal/subscription"} {
		if hasMethodsOf(pkg) {
			t.Errorf("a user's package compiles methods of %s: a public type leads to the engine; put an interface in between", pkg)
		}
	}
}
