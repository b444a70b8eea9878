// Command apicheck fails if the module in NEW breaks the API of that in OLD without an upgrade step.
//
//	apicheck OLD NEW
//
// It runs apidiff on the packages that are neither internal nor the engine's, and on the types that they alias.
// A break passes if a code span under "Check before you upgrade" in NEW's CHANGELOG.md is exactly its
// name: `kv.Map.Get`, `copycat.Config.Peers`, or the import path of a removed package.
package main

import (
	"errors"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"log"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"golang.org/x/exp/apidiff"
	"golang.org/x/tools/go/packages"
)

// engine has the folders whose API may change freely.
var engine = []string{"raftgroup", "gossip", "snapshot", "wal"}

const upgradeHeading = "### Check before you upgrade"

func main() {
	log.SetFlags(0)
	if len(os.Args) != 3 {
		log.Fatal("usage: apicheck OLD NEW (absolute paths)")
	}
	if err := check(os.Args[1], os.Args[2]); err != nil {
		log.Fatal(err)
	}
}

func check(oldDir, newDir string) error {
	before, err := load(oldDir)
	if err != nil {
		return err
	}
	after, err := load(newDir)
	if err != nil {
		return err
	}
	changelog, err := os.ReadFile(filepath.Join(newDir, "CHANGELOG.md"))
	if err != nil {
		return err
	}
	_, steps, _ := strings.Cut(string(changelog), upgradeHeading)
	steps, _, _ = strings.Cut(steps, "\n##")
	var errs []error
	for _, b := range breaks(before, after) {
		if span := "`" + b.name + "`"; !strings.Contains(steps, span) {
			errs = append(errs, fmt.Errorf("%s %s: undo that, or name %s under %q in CHANGELOG.md", b.name, b.what, span, upgradeHeading))
		}
	}
	return errors.Join(errs...)
}

// A breakage is an incompatible change to a package, a declaration or a member.
type breakage struct{ name, what string }

// plainName turns a name of apidiff, such as "./api.(*example.com/kv.Map[V]).Get, method set of *Store", into "Map.Get".
func plainName(name string) string {
	name, _, _ = strings.Cut(name, ", method set of ")
	name = regexp.MustCompile(`\[.*\]|[(*)]`).ReplaceAllString(name, "")
	return regexp.MustCompile(`^.*/\w+\.`).ReplaceAllString(name, "")
}

func breaks(before, after map[string]*types.Package) (all []breakage) {
	for _, path := range slices.Sorted(maps.Keys(before)) {
		if after[path] == nil {
			all = append(all, breakage{path, "removed"})
			continue
		}
		for _, c := range apidiff.Changes(before[path], after[path]).Changes {
			if !c.Compatible {
				name, what, _ := strings.Cut(c.Message, ": ")
				all = append(all, breakage{before[path].Name() + "." + plainName(name), what})
			}
		}
	}
	return all
}

// load type-checks the declarations of a module's public packages. Without function bodies there are
// type errors, such as unused imports. They are ignored: the compiler checks the real code.
func load(dir string) (map[string]*types.Package, error) {
	pkgs, err := packages.Load(&packages.Config{
		Mode: packages.LoadAllSyntax | packages.NeedModule, Dir: dir, ParseFile: parseDeclarations,
		Env: append(os.Environ(), "CGO_ENABLED=0"),
	}, "./...")
	if err != nil {
		return nil, err
	}
	public := make(map[string]*types.Package)
	for _, p := range pkgs {
		if i := slices.IndexFunc(p.Errors, func(e packages.Error) bool { return e.Kind != packages.TypeError }); i >= 0 {
			return nil, p.Errors[i]
		}
		if p.Name != "main" && !isPrivate(p.PkgPath, p.Module.Path) { // no program can import a command
			public[p.PkgPath] = p.Types
		}
	}
	if len(public) == 0 {
		return nil, fmt.Errorf("no packages in %s", dir)
	}
	for p := range packages.Postorder(pkgs) {
		if public[p.PkgPath] != nil {
			adoptAliased(p.Types, p.Module.Path)
		}
	}
	return public, nil
}

// isPrivate reports whether a package is internal, or a part of the module's engine.
func isPrivate(path, module string) bool {
	rest, ours := strings.CutPrefix(path, module+"/")
	folders := strings.Split(rest, "/")
	return ours && (slices.Contains(folders, "internal") || slices.Contains(engine, folders[0]))
}

// adoptAliased makes pkg the declarer of the types that it aliases from a private package.
// Otherwise apidiff would report such a type as changed when it moves, and would never compare its members.
func adoptAliased(pkg *types.Package, module string) {
	for _, name := range pkg.Scope().Names() {
		alias, ok := pkg.Scope().Lookup(name).(*types.TypeName)
		if !ok || !alias.Exported() || !alias.IsAlias() {
			continue
		}
		target, ok := types.Unalias(alias.Type()).(*types.Named)
		if !ok || target.Obj().Pkg() == nil {
			continue
		}
		if isPrivate(target.Obj().Pkg().Path(), module) {
			*target.Obj() = *types.NewTypeName(alias.Pos(), pkg, name, target)
		}
	}
}

func parseDeclarations(fset *token.FileSet, name string, text []byte) (*ast.File, error) {
	f, err := parser.ParseFile(fset, name, text, parser.SkipObjectResolution)
	if err != nil {
		return nil, err
	}
	for _, d := range f.Decls {
		if fn, ok := d.(*ast.FuncDecl); ok {
			fn.Body = nil
		}
	}
	return f, nil
}
