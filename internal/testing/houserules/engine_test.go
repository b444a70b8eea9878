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
