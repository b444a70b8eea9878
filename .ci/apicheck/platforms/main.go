// Command platforms type-checks packages and their tests for another system, without compiling anything.
//
//	platforms [-tags TAGS] GOOS/GOARCH DIR PATTERN...
//
// DIR is the absolute path of a module. Of the packages outside DIR, it reads only the declarations.
package main

import (
	"flag"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"log"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"golang.org/x/tools/go/packages"
)

func main() {
	log.SetFlags(0)
	tags := flag.String("tags", "", "build tags, separated by commas")
	flag.Parse()
	goos, goarch, ok := strings.Cut(flag.Arg(0), "/")
	if !ok || flag.NArg() < 3 {
		log.Fatal("usage: platforms [-tags TAGS] GOOS/GOARCH DIR PATTERN...")
	}
	dir := flag.Arg(1)
	pkgs, err := packages.Load(&packages.Config{
		Mode: packages.NeedName | packages.NeedImports | packages.NeedDeps | packages.NeedTypes | packages.NeedTypesSizes | packages.NeedModule,
		Dir:  dir, Tests: true, BuildFlags: []string{"-tags=" + *tags},
		Env:       append(os.Environ(), "GOOS="+goos, "GOARCH="+goarch, "CGO_ENABLED=0"),
		ParseFile: parserFor(dir),
	}, flag.Args()[2:]...)
	if err != nil {
		log.Fatal(err)
	}
	if len(pkgs) == 0 {
		log.Fatalf("%s: no package matches %v", flag.Arg(0), flag.Args()[2:])
	}
	if found := problems(pkgs); len(found) > 0 {
		log.Fatalf("%s:\n%s", flag.Arg(0), strings.Join(found, "\n"))
	}
}

// parserFor returns a parser that drops the function bodies of the files outside dir.
func parserFor(dir string) func(*token.FileSet, string, []byte) (*ast.File, error) {
	return func(fset *token.FileSet, name string, src []byte) (*ast.File, error) {
		file, err := parser.ParseFile(fset, name, src, parser.SkipObjectResolution)
		if err != nil || strings.HasPrefix(name, dir+string(filepath.Separator)) {
			return file, err
		}
		for _, decl := range file.Decls {
			if fn, ok := decl.(*ast.FuncDecl); ok {
				fn.Body = nil
			}
		}
		return file, nil
	}
}

// problems returns each error once, although a package and its test variants report the same ones.
func problems(roots []*packages.Package) (found []string) {
	for pkg := range packages.Postorder(roots) {
		// Without function bodies there are type errors, such as unused imports. A test's generated main has none either.
		hasBodies := pkg.Module != nil && pkg.Module.Main && !strings.HasSuffix(pkg.ID, ".test")
		for _, e := range pkg.Errors {
			if hasBodies || e.Kind != packages.TypeError {
				found = append(found, fmt.Sprint(e))
			}
		}
	}
	slices.Sort(found)
	return slices.Compact(found)
}
