package houserules

import (
	"go/ast"
	"strings"
	"testing"
)

// TestOnlyReplicaUsesRawNode keeps Raft's state in the package that runs the step.
func TestOnlyReplicaUsesRawNode(t *testing.T) {
	t.Parallel()
	for _, s := range library(t) {
		for n := range ast.Preorder(s.file) {
			if x, ok := n.(*ast.SelectorExpr); ok && strings.HasSuffix(x.Sel.Name, "RawNode") && s.pkg != "raftgroup/internal/replica" {
				t.Errorf("%s uses %s", s.fset.Position(x.Pos()), x.Sel.Name)
			}
		}
	}
}

// TestEnginePackagesPointToTheRoot checks that each public package is either in the README's list for applications,
// or says in its second sentence that it is not for them. The engine's packages add that they may change.
func TestEnginePackagesPointToTheRoot(t *testing.T) {
	t.Parallel()
	readme, docs := readFile(t, "README.md"), map[string]string{}
	for _, s := range sources(t, "examples", "bench", "cmd", "deploy") {
		if !strings.Contains(s.pkg, "internal") && s.pkg != "." {
			docs[s.pkg] += s.file.Doc.Text()
		}
	}
	for pkg, doc := range docs {
		summary, _, _ := strings.Cut(doc, "\n\n")
		summary = strings.Join(strings.Fields(summary), " ")
		_, second, _ := strings.Cut(summary, ". ")
		listed := strings.Contains(readme, "`"+pkg+"`") || strings.HasPrefix(pkg, "structures/")
		want := "It is part of CopyCat's engine; applications use [" + module + "] instead."
		if isEngine(pkg) {
			want += " Its API may change in any release."
		}
		if pointsToRoot := second == want; pointsToRoot == listed {
			t.Errorf("%s: listed in the README: %t; its documentation begins with %q", pkg, listed, summary)
		}
	}
}
