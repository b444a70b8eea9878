package houserules

import (
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
)

const module = "github.com/copycat-replication/copycat"

type source struct {
	pkg  string // folder, relative to the module's root
	name string
	file *ast.File
	fset *token.FileSet
}

// library parses every non-test file of the library: not the examples, the
// benchmarks, the commands and what is generated.
func library(t *testing.T) []source {
	t.Helper()
	all := sources(t, "examples", "bench", "cmd", "internal/grouppb", "internal/catalog/catalogpb", "gossip/gossippb", "raftgroup/internal/fixture", "internal/testing/stress")
	return slices.DeleteFunc(all, func(s source) bool { return ast.IsGenerated(s.file) })
}

// sources returns every non-test file outside the skipped directories. The tests share the syntax trees.
func sources(t *testing.T, skipped ...string) []source {
	t.Helper()
	all, err := parsedTree()
	if err != nil {
		t.Fatal(err)
	}
	out := slices.DeleteFunc(slices.Clone(all), func(s source) bool {
		return slices.ContainsFunc(skipped, func(dir string) bool { return strings.HasPrefix(s.name, dir+"/") })
	})
	if len(out) < 50 {
		t.Fatalf("found only %d files: not the whole library", len(out))
	}
	return out
}

var parsedTree = sync.OnceValues(func() (out []source, _ error) {
	err := fs.WalkDir(os.DirFS(moduleRoot), ".", func(name string, d fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		if d.IsDir() {
			isAdapterExample := name == "hashiraft/examples" // in another module, so no rule of the library applies
			isHidden := name != "." && strings.HasPrefix(d.Name(), ".")
			if isAdapterExample || isHidden || d.Name() == "testdata" {
				return fs.SkipDir
			}
			return nil
		}
		if !strings.HasSuffix(name, ".go") || strings.HasSuffix(name, "_test.go") {
			return nil
		}
		fset := token.NewFileSet()
		file, err := parser.ParseFile(fset, filepath.Join(moduleRoot, name), nil, parser.ParseComments)
		out = append(out, source{pkg: path.Dir(name), name: name, file: file, fset: fset})
		return err
	})
	return out, err
})

// raftPanics is the one place that panics: raft's logger must not return from
// Panicf, and the group's step recovers it.
const raftPanics = "raftgroup/internal/replica/storage.go"

func TestNoPanicExitOrPrint(t *testing.T) {
	t.Parallel()
	for _, s := range library(t) {
		if s.pkg == "internal/testing/rig" || s.pkg == "internal/testing/mutation" || s.pkg == "internal/testing/events" {
			continue // for tests; commands
		}
		ast.Inspect(s.file, func(n ast.Node) bool {
			call, ok := n.(*ast.CallExpr)
			if !ok {
				return true
			}
			switch f := call.Fun.(type) {
			case *ast.Ident:
				if (f.Name == "panic" && s.name != raftPanics) || f.Name == "println" || f.Name == "print" {
					t.Errorf("%s: %s", s.fset.Position(call.Pos()), f.Name)
				}
			case *ast.SelectorExpr:
				pkg, ok := f.X.(*ast.Ident)
				if !ok {
					return true
				}
				name := pkg.Name + "." + f.Sel.Name
				if name == "os.Exit" || name == "slog.Default" || name == "slog.SetDefault" || strings.HasPrefix(name, "fmt.Print") {
					t.Errorf("%s: %s", s.fset.Position(call.Pos()), name)
				}
			}
			return true
		})
	}
}

// TestClocksGiveNoTimeOfDay: of a api.Clock only differences count. A number made of its time is
// the time of day, which may jump, and whatever waits by such numbers jumps with it.
func TestClocksGiveNoTimeOfDay(t *testing.T) {
	t.Parallel()
	for _, s := range library(t) {
		ast.Inspect(s.file, func(n ast.Node) bool {
			if x, ok := n.(*ast.SelectorExpr); ok && strings.Contains(types.ExprString(x), ".Clock.Now().Unix") {
				t.Errorf("%s: %s", s.fset.Position(x.Pos()), types.ExprString(x))
			}
			return true
		})
	}
}

func TestExportedNamesAreDocumented(t *testing.T) {
	t.Parallel()
	for _, s := range library(t) {
		for _, d := range s.file.Decls {
			switch d := d.(type) {
			case *ast.FuncDecl:
				if d.Name.IsExported() && exportedReceiver(d) && d.Doc == nil {
					t.Errorf("%s: %s has no doc comment", s.fset.Position(d.Pos()), d.Name.Name)
				}
			case *ast.GenDecl:
				checkGenDecl(t, s, d)
			}
		}
	}
}

func checkGenDecl(t *testing.T, s source, d *ast.GenDecl) {
	t.Helper()
	for _, spec := range d.Specs {
		switch spec := spec.(type) {
		case *ast.TypeSpec:
			if spec.Name.IsExported() && d.Doc == nil && spec.Doc == nil {
				t.Errorf("%s: %s has no doc comment", s.fset.Position(spec.Pos()), spec.Name.Name)
			}
		case *ast.ValueSpec:
			for _, n := range spec.Names {
				if n.IsExported() && d.Doc == nil && spec.Doc == nil && spec.Comment == nil {
					t.Errorf("%s: %s has no doc comment", s.fset.Position(spec.Pos()), n.Name)
				}
			}
		}
	}
}

// exportedReceiver: methods of unexported types implement interfaces that say
// what they do.
func exportedReceiver(d *ast.FuncDecl) bool {
	if d.Recv == nil || len(d.Recv.List) == 0 {
		return true
	}
	typ := d.Recv.List[0].Type
	if star, ok := typ.(*ast.StarExpr); ok {
		typ = star.X
	}
	if index, ok := typ.(*ast.IndexExpr); ok {
		typ = index.X
	}
	name, ok := typ.(*ast.Ident)
	return ok && name.IsExported()
}
