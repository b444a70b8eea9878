package houserules

import (
	"go/ast"
	"go/types"
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"
)

const (
	structurePages = "docs/structures/"
	// callColumn is the title of the first column in a page's table of calls.
	callColumn = "Call or option"
)

var quotedName = regexp.MustCompile("`([\\w.]+)`")

// TestStructurePagesListEveryCall checks the tables of calls against the packages in structures. Each exported
// function, and each method as Type.Method, is listed on its package's page or the shared one, and nothing else is.
func TestStructurePagesListEveryCall(t *testing.T) {
	t.Parallel()
	declared := structureCalls(t)
	if len(declared) < 8 {
		t.Fatalf("found the calls of only %d packages", len(declared))
	}
	shared := listedCalls(readFile(t, structurePages+"README.md"))
	for pkg, calls := range declared {
		page, text := pageOfStructure(t, pkg)
		listed := listedCalls(text)
		for _, call := range calls {
			if !slices.Contains(listed, call) && !slices.Contains(shared, call) {
				t.Errorf("%s: the table of calls lacks `%s` of package %s", page, call, pkg)
			}
		}
		for _, call := range listed {
			if !slices.Contains(calls, call) {
				t.Errorf("%s lists `%s`, which package %s does not have", page, call, pkg)
			}
		}
	}
}

// pageOfStructure returns a package's page and its text. Of a page for several packages, it returns the package's section.
func pageOfStructure(t *testing.T, pkg string) (page, text string) {
	t.Helper()
	if pkg == "structures" {
		pkg = "README"
	}
	if page = structurePages + pkg + ".md"; exists(page) {
		return page, readFile(t, page)
	}
	page = structurePages + "coordination.md"
	_, text, _ = strings.Cut(readFile(t, page), "\n### Package "+pkg+"\n")
	text, _, _ = strings.Cut(text, "\n#")
	return page, text
}

// TestStructurePagesAreOneProgram checks that one example runs all of a page's statements in the page's order.
// A reader who pastes them one after another then gets a program that compiles and works.
func TestStructurePagesAreOneProgram(t *testing.T) {
	t.Parallel()
	for _, pkg := range []string{"kv", "sharded", "lock", "queue", "eventlog"} { // the others share a page
		page, text := pageOfStructure(t, pkg)
		var statements []string
		for _, block := range fencedBlock.FindAllStringSubmatch(text, -1) {
			if block[1] == "go" && !strings.HasPrefix(block[2], "func ") {
				statements = append(statements, unindent(block[2]))
			}
		}
		file := "structures/" + pkg + "/example_test.go"
		runsAll := func(example string) bool {
			return containsInOrder(unindent(example), statements) && strings.Contains(example, "// Output:")
		}
		if len(statements) == 0 || !slices.ContainsFunc(strings.Split(readFile(t, file), "\nfunc "), runsAll) {
			t.Errorf("%s: no example in %s runs the page's %d samples in their order", page, file, len(statements))
		}
	}
}

func containsInOrder(text string, parts []string) bool {
	for _, part := range parts {
		var found bool
		if _, text, found = strings.Cut(text, part); !found {
			return false
		}
	}
	return true
}

func listedCalls(text string) (calls []string) {
	for _, row := range rows(text, callColumn) {
		for _, name := range quotedName.FindAllStringSubmatch(row[0], -1) {
			calls = append(calls, name[1])
		}
	}
	return calls
}

// structureCalls returns the exported functions and methods by package name.
// It leaves out the methods that only make a type an error or printable.
func structureCalls(t *testing.T) map[string][]string {
	t.Helper()
	calls := make(map[string][]string)
	for _, s := range publicSources(t) {
		if top, _, _ := strings.Cut(s.pkg, "/"); top != "structures" {
			continue
		}
		for _, d := range s.file.Decls {
			fn, ok := d.(*ast.FuncDecl)
			if !ok || !fn.Name.IsExported() || !exportedReceiver(fn) {
				continue
			}
			name := fn.Name.Name
			if fn.Recv != nil {
				if slices.Contains([]string{"Error", "Unwrap", "String"}, name) {
					continue
				}
				receiver, _, _ := strings.Cut(strings.TrimPrefix(types.ExprString(fn.Recv.List[0].Type), "*"), "[")
				name = receiver + "." + name
			}
			pkg := path.Base(s.pkg)
			calls[pkg] = append(calls[pkg], name)
		}
	}
	return calls
}
