package houserules

import (
	"go/ast"
	"go/importer"
	"go/token"
	"go/types"
	"io"
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"
)

func isInternal(path string) bool { return slices.Contains(strings.Split(path, "/"), "internal") }

// isEngine reports whether a package is a part of the engine, which programs do not import.
func isEngine(path string) bool {
	top, _, _ := strings.Cut(strings.TrimPrefix(path, module+"/"), "/")
	return slices.Contains(layers, top)
}

// publicSources parses the packages that users import, except the generated ones.
func publicSources(t *testing.T) []source {
	t.Helper()
	return slices.DeleteFunc(library(t), func(s source) bool { return isInternal(s.pkg) })
}

// TestAliasesLinkToTheirTargets: go doc shows no fields or methods of an alias, so its comment must lead to them.
// In the packages that programs import, the comment also links to each method.
func TestAliasesLinkToTheirTargets(t *testing.T) {
	t.Parallel()
	scopes := make(map[string]*types.Scope)
	for _, pkg := range publicPackages(t) {
		scopes[pkg.Path()] = pkg.Scope()
	}
	for _, s := range publicSources(t) {
		for _, d := range s.file.Decls {
			decl, ok := d.(*ast.GenDecl)
			if !ok || decl.Tok != token.TYPE {
				continue
			}
			for _, spec := range decl.Specs {
				alias := spec.(*ast.TypeSpec)
				target, named := alias.Type.(*ast.SelectorExpr)
				if !named || !alias.Assign.IsValid() || !alias.Name.IsExported() {
					continue
				}
				links := []string{target.Sel.Name}
				if scope := scopes[importPath(s)]; scope != nil && !slices.Contains(layers, s.pkg) {
					links = append(links, methodLinks(target.Sel.Name, scope.Lookup(alias.Name.Name).Type())...)
				}
				for _, link := range links {
					if !strings.Contains(decl.Doc.Text()+alias.Doc.Text(), "."+link+"]") {
						t.Errorf("%s: the comment of %s has no link [%s.%s]", s.fset.Position(alias.Pos()), alias.Name, target.X, link)
					}
				}
			}
		}
	}
}

// methodLinks returns Type.Method for each exported method, except those that only make the type an error.
func methodLinks(name string, typ types.Type) (links []string) {
	for m := range types.NewMethodSet(types.NewPointer(typ)).Methods() {
		if method := m.Obj(); method.Exported() && !slices.Contains([]string{"Error", "Unwrap"}, method.Name()) {
			links = append(links, name+"."+method.Name())
		}
	}
	return links
}

func importPath(s source) string { return strings.TrimSuffix(module+"/"+s.pkg, "/.") }

// TestGoDocShowsAllThatUsersReach: an internal or unexported type that has exported fields or methods
// is not aliased, embedded, the underlying type of an exported type, or part of an exported signature. The rule
// covers the packages outside the engine, and the members of each engine type that they lead to.
func TestGoDocShowsAllThatUsersReach(t *testing.T) {
	t.Parallel()
	for _, pkg := range publicPackages(t) {
		if isEngine(pkg.Path()) {
			continue
		}
		for _, name := range pkg.Scope().Names() {
			if obj := pkg.Scope().Lookup(name); obj.Exported() {
				for _, hidden := range hiddenBehind(obj) {
					t.Errorf("%s.%s exposes %s, which go doc does not show", pkg.Name(), name, hidden)
				}
			}
		}
	}
}

// publicPackages loads the types of the public packages from the compiler's export data.
func publicPackages(t *testing.T) (pkgs []*types.Package) {
	t.Helper()
	var paths []string
	for _, s := range publicSources(t) {
		if path := importPath(s); !slices.Contains(paths, path) && s.pkg != "hashiraft" { // another module
			paths = append(paths, path)
		}
	}
	list := exec.CommandContext(t.Context(), "go", append([]string{"list", "-export", "-f", "{{.ImportPath}}={{.Export}}"}, paths...)...)
	list.Stderr = t.Output()
	out, err := list.Output()
	if err != nil {
		t.Fatal(err)
	}
	files := make(map[string]string)
	for line := range strings.Lines(string(out)) {
		path, file, _ := strings.Cut(strings.TrimSpace(line), "=")
		files[path] = file
	}
	from := importer.ForCompiler(token.NewFileSet(), "gc", func(path string) (io.ReadCloser, error) { return os.Open(files[path]) })
	for _, path := range paths {
		pkg, err := from.Import(path)
		if err != nil {
			t.Fatal(err)
		}
		pkgs = append(pkgs, pkg)
	}
	return pkgs
}

// hiddenBehind lists the undocumented types and fields that users reach through an exported declaration.
func hiddenBehind(obj types.Object) []string {
	var r reach
	if named, ok := obj.Type().(*types.Named); ok && named.Obj() == obj {
		r.visitMembers(named)
	} else {
		r.visit(obj.Type())
	}
	return r.hidden
}

// reach walks types as far as a user can.
type reach struct {
	hidden  []string
	entered []*types.Named
}

func (r *reach) visitMembers(named *types.Named) {
	if slices.Contains(r.entered, named) {
		return
	}
	r.entered = append(r.entered, named)
	// A functional option is opaque: users can neither write one nor call it.
	if _, isFunc := named.Underlying().(*types.Signature); !isFunc || !strings.HasSuffix(named.Obj().Name(), "Option") {
		r.visit(named.Underlying())
	}
	for m := range named.Methods() {
		if m.Exported() {
			r.visit(m.Type())
		}
	}
}

func (r *reach) visit(typ types.Type) {
	switch typ := types.Unalias(typ).(type) {
	case *types.Named:
		switch obj := typ.Obj(); {
		case obj.Pkg() == nil:
		case (!obj.Exported() || isInternal(obj.Pkg().Path())) && hasExportedMembers(typ):
			r.hidden = append(r.hidden, typ.String())
		case isEngine(obj.Pkg().Path()):
			r.visitMembers(typ)
		}
		for arg := range typ.TypeArgs().Types() {
			r.visit(arg)
		}
	case *types.Struct:
		for f := range typ.Fields() {
			if f.Exported() && isInternal(f.Pkg().Path()) {
				r.hidden = append(r.hidden, f.String())
			} else if f.Exported() || f.Embedded() {
				r.visit(f.Type())
			}
		}
	case *types.Interface:
		for embedded := range typ.EmbeddedTypes() {
			r.visit(embedded)
		}
		for m := range typ.ExplicitMethods() {
			if m.Exported() {
				r.visit(m.Type())
			}
		}
	case *types.Signature:
		for _, v := range slices.Concat(slices.Collect(typ.Params().Variables()), slices.Collect(typ.Results().Variables())) {
			r.visit(v.Type())
		}
	case *types.Map:
		r.visit(typ.Key())
		r.visit(typ.Elem())
	case interface{ Elem() types.Type }: // pointer, slice, array or channel
		r.visit(typ.Elem())
	}
}

func hasExportedMembers(typ types.Type) bool {
	if p, ok := typ.(*types.Pointer); ok {
		typ = p.Elem()
	}
	for _, of := range []types.Type{typ, types.NewPointer(typ)} {
		for m := range types.NewMethodSet(of).Methods() {
			if m.Obj().Exported() {
				return true
			}
		}
	}
	s, ok := typ.Underlying().(*types.Struct)
	return ok && slices.ContainsFunc(slices.Collect(s.Fields()), func(f *types.Var) bool {
		return f.Exported() || f.Embedded() && hasExportedMembers(f.Type())
	})
}
