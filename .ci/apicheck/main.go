// Command apicheck fails if the exported API of the module in NEW is incompatible with that in any OLD.
//
//	apicheck OLD... NEW
//
// It runs apidiff on all non-internal packages. apidiff takes a type that has moved behind an alias for
// a different type, and does not look inside it. So the declarations that raftgroup aliases from
// internal/api are compared as if they stood in raftgroup, fields and methods included.
package main

import (
	"bytes"
	"errors"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"log"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"golang.org/x/exp/apidiff"
	"golang.org/x/tools/go/packages"
)

func main() {
	log.SetFlags(0)
	if len(os.Args) < 3 {
		log.Fatal("usage: apicheck OLD... NEW (absolute paths)")
	}
	last := len(os.Args) - 1
	if err := check(os.Args[1:last], os.Args[last]); err != nil {
		log.Fatal(err)
	}
}

func check(oldDirs []string, newDir string) error {
	after, err := load(newDir)
	if err != nil {
		return err
	}
	var breaks []error
	for _, dir := range oldDirs {
		before, err := load(dir)
		if err != nil {
			return err
		}
		for _, c := range apidiff.ModuleChanges(before, after).Changes {
			if !c.Compatible {
				breaks = append(breaks, fmt.Errorf("incompatible with %s: %s", filepath.Base(dir), c.Message))
			}
		}
	}
	return errors.Join(breaks...)
}

var alias = regexp.MustCompile(`(?m)^(?:type |\t)(\w+) += api\.(\w+)\b.*$`)

// inlineAliases returns an overlay in which the package in dir declares what it aliases from internal/api.
// A name without an alias stays hidden, so that dropping an alias is reported.
func inlineAliases(dir string) (map[string][]byte, error) {
	files, err := filepath.Glob(filepath.Join(dir, "internal", "api", "*.go"))
	if err != nil || len(files) == 0 { // the first release has no aliases
		return nil, err
	}
	overlay, aliased := make(map[string][]byte), make(map[string]bool)
	for _, name := range []string{"types.go", "errors.go"} {
		text, err := os.ReadFile(filepath.Join(dir, name))
		if err != nil {
			return nil, err
		}
		for _, m := range alias.FindAllSubmatch(text, -1) {
			aliased[string(m[1])] = bytes.Equal(m[1], m[2])
		}
		overlay[filepath.Join(dir, name)] = alias.ReplaceAll(text, nil)
	}
	for _, name := range files {
		text, err := os.ReadFile(name)
		if err != nil {
			return nil, err
		}
		f, err := parseDeclarations(token.NewFileSet(), name, text)
		if err != nil {
			return nil, err
		}
		hide := func(names ...*ast.Ident) {
			for _, n := range names {
				if n.IsExported() && !aliased[n.Name] {
					text[n.Pos()-f.FileStart] = '_'
				}
			}
		}
		for n := range ast.Preorder(f) {
			switch n := n.(type) {
			case *ast.TypeSpec:
				hide(n.Name)
			case *ast.ValueSpec:
				hide(n.Names...)
			}
		}
		overlay[filepath.Join(dir, "inlined_"+filepath.Base(name))] = bytes.Replace(text, []byte("package api\n"), []byte("package raftgroup\n"), 1)
	}
	return overlay, nil
}

// load type-checks the declarations of a module's public packages. Without function bodies there are
// type errors, such as unused imports. They are ignored: the compiler checks the real code.
func load(dir string) (*apidiff.Module, error) {
	overlay, err := inlineAliases(filepath.Join(dir, "raftgroup"))
	if err != nil {
		return nil, err
	}
	pkgs, err := packages.Load(&packages.Config{
		Mode: packages.LoadAllSyntax | packages.NeedModule, Dir: dir, Overlay: overlay, ParseFile: parseDeclarations,
		Env: append(os.Environ(), "CGO_ENABLED=0"),
	}, "./...")
	if err != nil {
		return nil, err
	}
	m := new(apidiff.Module)
	for _, p := range pkgs {
		if i := slices.IndexFunc(p.Errors, func(e packages.Error) bool { return e.Kind != packages.TypeError }); i >= 0 {
			return nil, p.Errors[i]
		}
		if !slices.Contains(strings.Split(p.PkgPath, "/"), "internal") {
			m.Path, m.Packages = p.Module.Path, append(m.Packages, p.Types)
		}
	}
	if len(m.Packages) == 0 {
		return nil, fmt.Errorf("no packages in %s", dir)
	}
	return m, nil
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
