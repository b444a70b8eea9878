package houserules

import (
	"go/ast"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// retiredTerms maps the project's former words, as patterns, to the standard ones.
var retiredTerms = map[string]string{
	`births?|born`:                   "creation",
	`deaths?`:                        "deletion or failure",
	`life`:                           "incarnation",
	`rests|resting|quiet|awake`:      "quiesced or active",
	`damage[ds]?`:                    "corruption",
	`mend(s|ed)?`:                    "repair",
	`sets? aside|setting aside`:      "quarantine",
	`hand-overs?|the lead`:           "leadership transfer",
	`questions?`:                     "request",
	`room`:                           "disk space or queue capacity",
	`fate|under way`:                 "pending or in flight",
	`wish(es|ed)?`:                   "desired placement",
	`makers?`:                        "snapshot producer",
	`strangers?`:                     "unauthenticated peer",
	`(stands?|stood|standing) still`: "stalls",
	`without a word`:                 "silently",
	`for good`:                       "permanently",
	`processor time`:                 "CPU time",
}

// TestGoDocUsesStandardTerms checks what go doc prints for the packages that programs import.
// Identifiers keep their names, so only words in lower case count.
func TestGoDocUsesStandardTerms(t *testing.T) {
	t.Parallel()
	patterns := make(map[*regexp.Regexp]string)
	for retired, standard := range retiredTerms {
		patterns[regexp.MustCompile(`\b(`+strings.ReplaceAll(retired, " ", `\s+`)+`)\b`)] = standard
	}
	for _, s := range publicSources(t) {
		if slices.Contains(layers, s.pkg) {
			continue
		}
		for _, comment := range shownComments(s.file) {
			text := comment.Text()
			for pattern, standard := range patterns {
				for _, word := range pattern.FindAllString(text, -1) {
					t.Errorf("%s: write %q instead of %q", s.fset.Position(comment.Pos()), standard, word)
				}
			}
		}
	}
}

// layers are public packages that a node wires together and a program need not import.
var layers = []string{"internal/catalog", "gossip", "internal/placement", "raftgroup", "snapshot", "internal/transport", "wal"}

// shownComments returns the comments of a file that go doc prints.
func shownComments(file *ast.File) []*ast.CommentGroup {
	shown := []*ast.CommentGroup{file.Doc}
	exported := func(names []*ast.Ident) bool {
		return len(names) == 0 || slices.ContainsFunc(names, (*ast.Ident).IsExported)
	}
	ast.Inspect(file, func(n ast.Node) bool {
		switch n := n.(type) {
		case *ast.FuncDecl:
			if n.Name.IsExported() {
				shown = append(shown, n.Doc)
			}
			return false
		case *ast.GenDecl:
			if slices.ContainsFunc(n.Specs, isExportedSpec) {
				shown = append(shown, n.Doc)
			}
		case *ast.TypeSpec:
			if !isExportedSpec(n) {
				return false
			}
			shown = append(shown, n.Doc, n.Comment)
		case *ast.ValueSpec:
			if isExportedSpec(n) {
				shown = append(shown, n.Doc, n.Comment)
			}
			return false
		case *ast.Field:
			if !exported(n.Names) {
				return false
			}
			shown = append(shown, n.Doc, n.Comment)
		}
		return true
	})
	return slices.DeleteFunc(shown, func(c *ast.CommentGroup) bool { return c == nil })
}

func isExportedSpec(spec ast.Spec) bool {
	switch spec := spec.(type) {
	case *ast.TypeSpec:
		return spec.Name.IsExported()
	case *ast.ValueSpec:
		return slices.ContainsFunc(spec.Names, (*ast.Ident).IsExported)
	}
	return false
}
