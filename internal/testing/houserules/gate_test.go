package houserules

import (
	"go/ast"
	"go/parser"
	"go/token"
	"maps"
	"regexp"
	"slices"
	"testing"
)

// gatedName matches the feature levels and format versions from 6 on, and the calls that say what the nodes support
// without regard to an open upgrade.
var gatedName = regexp.MustCompile(`^((V|Level)([6-9]|\d\d+)|MaxLevel|newestVersion|AvailableFeatureLevel|AvailableLevel|ClusterLevel|RequireFeatureLevel)$`)

// ungated lists the functions that may use such a name without calling Upgraded, each with the reason why it
// cannot end the rollback of an unchanged program.
var ungated = map[string]string{
	"structures/internal/shard.Version": "a move raises only to its source's version",

	"structures/internal/base.RequireFor": "its callers name the version",
	"structures/internal/base.open":       "it refuses newer versions",
	"structures/internal/base.Upgraded":   "it is the gate",

	"hashiraft.win": "the program calls Lead",

	"copycatbolt.proposeEnvelope": "the program calls Update or Migrate, or passes WithVersion",

	"..RequireFeatureLevel":           "the program calls it",
	"..AvailableFeatureLevel":         "it only reports",
	"raftgroup.AvailableFeatureLevel": "it only reports",
	"internal/control.proposeHere":    "an operator's command names the level",

	"raftgroup/internal/subscription.AvailableLevel": "it only reports",
	"raftgroup/internal/subscription.RequireLevel":   "its callers name the level",
	"raftgroup/internal/hostenv.LevelOf":             "it only reports",
	"raftgroup/internal/hostenv.ClusterLevel":        "it only reports",
	"raftgroup.FeatureLevel":                         "it only reports",
	"raftgroup/internal/grouplog.stateVersion":       "it is the newest version that the decoder reads",
	"raftgroup/internal/grouplog.applyLevel":         "it refuses newer levels",
}

// Every function that can use feature level 6 or a later one asks Handle.Upgraded first, or is listed in ungated.
// So a new automatic raise cannot bypass the gate unnoticed.
func TestAutomaticRaisesPassTheGate(t *testing.T) {
	t.Parallel()
	found := make(map[string]bool)
	for _, s := range sources(t, "examples", "bench", "internal/testing", "raftgroup/internal/fixture") {
		for _, name := range bypasses(s.file) {
			found[s.pkg+"."+name] = true
			if ungated[s.pkg+"."+name] == "" {
				t.Errorf("%s: %s can use a feature level above 5, and does not call Handle.Upgraded. "+
					"If the program has not asked for the feature, call that first. Otherwise list the function in ungated.", s.name, name)
			}
		}
	}
	for _, name := range slices.Sorted(maps.Keys(ungated)) {
		if !found[name] {
			t.Errorf("ungated lists %s, which needs no entry", name)
		}
	}
}

func TestBypassesAreFound(t *testing.T) {
	t.Parallel()
	file, err := parser.ParseFile(token.NewFileSet(), "planted.go", `package planted
		const next = base.V7
		func gated()      { if h.Upgraded(base.V6) { h.Require(ctx, base.V6) } }
		func tried()      { if h.TryUpgrade(ctx, base.V6, "") { h.ProposeAs(ctx, base.V6, command) } }
		func earlier()    { h.Require(ctx, base.V4) }
		func direct()     { h.ProposeAs(ctx, base.V6, command) }
		func lowerGate()  { if h.Upgraded(base.V6) { h.Require(ctx, base.V7) } }
		func aliased()    { h.Require(ctx, next) }
		func available()  { if sub.AvailableFeatureLevel() > 5 { use() } }
		func engine()     { r.raise(g, grouplog.Level6) }`, 0)
	if err != nil {
		t.Fatal(err)
	}
	if got, want := bypasses(file), []string{"next", "direct", "lowerGate", "available", "engine"}; !slices.Equal(got, want) {
		t.Errorf("found %v, want %v", got, want)
	}
}

// bypasses returns the functions, constants and variables that use a gatedName which they do not pass to Upgraded or TryUpgrade.
func bypasses(file *ast.File) (names []string) {
	for _, decl := range file.Decls {
		if f, ok := decl.(*ast.FuncDecl); ok && f.Body != nil && usesUngated(f.Body) {
			names = append(names, f.Name.Name)
		}
		if g, ok := decl.(*ast.GenDecl); ok {
			for _, spec := range g.Specs {
				v, ok := spec.(*ast.ValueSpec)
				if ok && !gatedName.MatchString(v.Names[0].Name) && slices.ContainsFunc(v.Values, usesUngated) {
					names = append(names, v.Names[0].Name)
				}
			}
		}
	}
	return names
}

func usesUngated[Node ast.Node](root Node) bool {
	var used, asked []string
	for n := range ast.Preorder(root) {
		if name, ok := n.(*ast.Ident); ok && gatedName.MatchString(name.Name) {
			used = append(used, name.Name)
		}
		if call, ok := n.(*ast.CallExpr); ok && lastName(call.Fun) == "Upgraded" && len(call.Args) == 1 {
			asked = append(asked, lastName(call.Args[0]))
		}
		if call, ok := n.(*ast.CallExpr); ok && lastName(call.Fun) == "TryUpgrade" && len(call.Args) == 3 {
			asked = append(asked, lastName(call.Args[1]))
		}
	}
	return slices.ContainsFunc(used, func(name string) bool { return !slices.Contains(asked, name) })
}

// lastName returns x of x or y.x.
func lastName(e ast.Expr) string {
	switch e := e.(type) {
	case *ast.Ident:
		return e.Name
	case *ast.SelectorExpr:
		return e.Sel.Name
	}
	return ""
}
