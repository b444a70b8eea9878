package houserules

import (
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// leaves know nothing of the product, so every package may import them.
var leaves = []string{"id", "internal/majority", "internal/ability", "internal/sys/...", "internal/text/..."}

// allowed lists, from the bottom up, what the packages in each folder may import. A package follows the rule of the
// nearest folder that has one, and may import the other packages under that rule. An entry is a package, a whole
// folder ("x/..."), or a sibling ("../x"). Any rule allows the root package where that makes no cycle.
var allowed = map[string][]string{
	"id":                {},
	"internal/majority": {},
	"internal/ability":  {"id"},
	"internal/sys":      {},
	"internal/text":     {},

	// The layers that the engine and the node are built on. They do not know one another.
	"internal/vfs":       {},
	"internal/fault":     {},
	"internal/crypt":     {"raftgroup/api"},
	"security":           {},
	"internal/placement": {},
	"wal":                {"internal/vfs"},
	"snapshot":           {"internal/vfs"},
	"gossip":             {"gossip/gossippb", "security"},
	"internal/transport": {"security"},

	// The engine reaches the network and gossip through interfaces only. Its parts are listed one by one, which
	// keeps the pure ones pure.
	"raftgroup/api":                    {"internal/crypt/keys", "internal/grouppb", "internal/placement", "raftgroup/internal/position", "snapshot", "wal"},
	"raftgroup/internal/appendflow":    {"../lazymap", "../raftcodec"},
	"raftgroup/internal/balance":       {"internal/placement"},
	"raftgroup/internal/cadence":       {"../grouplog", "../hostenv"},
	"raftgroup/internal/clustertime":   {"../grouplog", "../hostenv", "../wire", "internal/grouppb"},
	"raftgroup/internal/commithint":    {"../grouplog", "../wire"},
	"raftgroup/internal/digestvote":    {"../divergence", "../grouplog", "../retry", "../sched", "raftgroup/api", "snapshot"},
	"raftgroup/internal/divergence":    {"internal/grouppb"},
	"raftgroup/internal/export":        {"../grouplog", "../hostenv", "../position", "../raftcodec", "../snapfiles", "../wire", "internal/crypt", "internal/fault", "internal/grouppb", "raftgroup/api", "snapshot", "wal"},
	"raftgroup/internal/grouplog":      {"../divergence", "../position", "internal/crypt", "internal/grouppb", "internal/placement", "raftgroup/api", "snapshot"},
	"raftgroup/internal/history":       {"../grouplog", "../raftcodec", "../wire", "internal/grouppb", "raftgroup/api", "wal"},
	"raftgroup/internal/hostenv":       {"../grouplog", "../lazymap", "../sched", "../wire", "raftgroup/api", "snapshot", "wal"},
	"raftgroup/internal/keyholder":     {"../grouplog", "../retry", "internal/crypt", "internal/crypt/keys", "raftgroup/api"},
	"raftgroup/internal/lazymap":       {},
	"raftgroup/internal/lease":         {"../grouplog", "../hostenv", "../lazymap", "../sched", "../wire", "internal/grouppb", "raftgroup/api"},
	"raftgroup/internal/logfetch":      {"raftgroup/api"},
	"raftgroup/internal/liveness":      {"../hostenv", "../lazymap", "../sched", "../wire", "internal/grouppb", "raftgroup/api"},
	"raftgroup/internal/planner":       {"../grouplog", "internal/placement", "raftgroup/api"},
	"raftgroup/internal/position":      {},
	"raftgroup/internal/raftcodec":     {},
	"raftgroup/internal/readdelay":     {},
	"raftgroup/internal/rebalance":     {"../grouplog", "../hostenv", "../lazymap", "../planner", "../sched", "internal/grouppb", "internal/placement", "raftgroup/api"},
	"raftgroup/internal/relay":         {"../grouplog", "../lazymap", "../raftcodec", "../wire", "raftgroup/api"},
	"raftgroup/internal/retention":     {"../lazymap", "snapshot"},
	"raftgroup/internal/retry":         {},
	"raftgroup/internal/sched":         {"../lazymap", "raftgroup/api"},
	"raftgroup/internal/snapfiles":     {"../grouplog", "../hostenv", "../lazymap", "../sched", "../wire", "internal/grouppb", "raftgroup/api", "snapshot", "wal"},
	"raftgroup/internal/snapkeeper":    {"../digestvote", "../grouplog", "../sched", "../snapfiles", "internal/grouppb", "raftgroup/api", "snapshot"},
	"raftgroup/internal/storagehealth": {"../grouplog", "../lazymap", "raftgroup/api", "wal"},
	"raftgroup/internal/subscription":  {"../divergence", "../grouplog", "../hostenv", "../lazymap", "../lease", "../position", "../readdelay", "../wire", "internal/crypt/keys", "internal/fault/cause", "internal/fault", "internal/fault/ending", "internal/fault/quorum", "raftgroup/api", "snapshot", "wal"},
	"raftgroup/internal/takesnapshot":  {"../hostenv", "../wire", "internal/fault", "internal/grouppb", "raftgroup/api", "wal"},
	"raftgroup/internal/wire":          {"../grouplog", "internal/grouppb", "raftgroup/api", "snapshot"},
	"raftgroup/internal/replica":       {"internal/crypt/...", "internal/fault", "internal/grouppb", "raftgroup/api", "raftgroup/internal/...", "snapshot", "wal"},
	"raftgroup":                        {"internal/fault/ending", "internal/grouppb", "internal/placement", "raftgroup/...", "snapshot", "wal"},
	"internal/catalog":                 {"internal/catalog/catalogpb", "internal/grouppb", "internal/placement", "raftgroup", "raftgroup/api"},

	// The parts of a node. None imports package node, which wires them.
	"internal/node/rpc":           {"internal/fault", "internal/transport"},
	"internal/node/disk":          {"internal/vfs", "raftgroup", "raftgroup/api", "security", "snapshot", "wal"},
	"internal/node/config":        {"gossip", "internal/fault", "internal/node/creds/pki", "internal/node/disk/datadir", "internal/vfs", "security"},
	"internal/node/creds":         {"internal/fault", "internal/node/config/...", "internal/node/disk/datadir", "internal/vfs", "security"},
	"internal/control/nodestatus": {"internal/catalog", "internal/fault", "internal/observe/clusterstatus", "internal/observe/condition", "raftgroup", "raftgroup/api"},
	"internal/node/cluster":       {"internal/catalog", "gossip", "internal/control/nodestatus", "internal/fault", "internal/node/config/nodeconfig", "internal/node/disk/datadir", "internal/node/rpc", "internal/observe/clusterstatus", "internal/structure/shardset", "internal/placement", "raftgroup", "raftgroup/api", "internal/transport", "wal"},
	"internal/observe":            {"internal/catalog", "gossip", "internal/fault", "internal/fault/ending", "internal/node/cluster/...", "internal/node/config/nodeconfig", "internal/node/creds/certs", "internal/node/disk/datadir", "internal/node/rpc", "internal/placement", "raftgroup", "raftgroup/api", "security", "internal/transport", "wal"},
	"internal/structure":          {"internal/catalog", "internal/control/nodestatus", "internal/crypt/...", "internal/fault/...", "internal/node/cluster/...", "internal/node/config/nodeconfig", "internal/node/disk/datadir", "internal/vfs", "raftgroup", "raftgroup/api", "snapshot", "wal"},
	"internal/control":            {"internal/catalog", "gossip", "internal/control/nodestatus", "internal/crypt", "internal/fault", "internal/node/cluster/...", "internal/node/config/nodeconfig", "internal/node/disk/datadir", "internal/node/rpc", "internal/observe/clusterstatus", "internal/observe/condition", "internal/observe/health", "internal/structure/backup", "internal/structure/backupfile", "internal/structure/lifecycle", "internal/structure/shardset", "internal/vfs", "internal/placement", "raftgroup", "raftgroup/api", "snapshot", "internal/transport", "wal"},
	"internal/node":               {"internal/catalog", "gossip", "internal/control/...", "internal/fault/...", "internal/node/...", "internal/observe/...", "internal/structure/...", "internal/vfs", "raftgroup", "raftgroup/api", "security", "internal/transport", "wal"},

	// The public API, and what is built on it. The structures do not import one another, except that a sharded store is made of maps.
	".":                   {"internal/catalog", "gossip", "internal/control", "internal/control/nodestatus", "internal/fault/...", "internal/node/...", "internal/observe/clusterstatus", "internal/observe/condition", "internal/observe/health", "internal/structure/...", "internal/vfs", "raftgroup", "raftgroup/api", "security", "wal"},
	"structures/internal": {"internal/catalog", "internal/control/inquiry", "internal/control/mirror", "internal/fault/cause", "internal/node", "internal/observe/metrics", "internal/structure/kvpb", "internal/structure/roundtrip", "internal/structure/shardedpb", "internal/structure/shardset", "structures"},
	"structures":          {"internal/control/inquiry", "internal/structure/kvpb", "structures/internal/..."},
	"structures/sharded":  {"internal/control/inquiry", "internal/control/mirror", "internal/crypt/...", "internal/node", "internal/structure/kvpb", "internal/structure/shardedpb", "internal/structure/shardset", "structures", "structures/internal/...", "structures/kv"},
	"admin":               {"internal/node", "internal/observe/clusterstatus"},
	"copycatprom":         {"internal/observe/exposition"},
	"archive":             {"internal/catalog", "internal/fault", "internal/node", "internal/node/cluster/archiving", "internal/node/config/...", "internal/structure/...", "internal/vfs", "internal/grouppb", "raftgroup", "raftgroup/api", "wal"},
	"archive/s3":          {"archive"},
	"hashiraft":           {},
	"copycatbolt":         {"internal/structure/roundtrip"},
	"copycattest":         {"internal/node", "internal/node/creds/userkey", "internal/testing/virtual", "raftgroup", "raftgroup/api"},

	// Rigs may import anything. The simulator covers the engine only, and the other two also drive released builds.
	"internal/testing":         {"./..."},
	"internal/testing/sim":     {"internal/catalog", "internal/testing/history/...", "internal/testing/memfs", "internal/vfs", "internal/grouppb", "internal/placement", "raftgroup", "raftgroup/api", "snapshot", "wal"},
	"internal/testing/procrig": {"internal/testing/history", "internal/testing/netproxy", "internal/testing/timed"},
	"internal/testing/compat":  {"structures/..."},
}

// ruleOf returns the nearest folder with a rule. The root's rule covers the root package only, so a new folder at
// the top of the module or of internal needs a rule of its own.
func ruleOf(pkg string) (folder string, ok bool) {
	for folder = pkg; ; folder = path.Dir(folder) {
		if _, ok := allowed[folder]; ok {
			return folder, folder != "." || pkg == "."
		}
	}
}

func mayImport(pkg, imported string) bool {
	folder, _ := ruleOf(pkg)
	if theirs, _ := ruleOf(imported); theirs == folder && (folder != "structures" || imported == folder) {
		return true
	}
	entries := allowed[folder]
	if !slices.ContainsFunc(leaves, func(leaf string) bool { return covers(leaf, pkg) }) {
		entries = slices.Concat(entries, leaves)
	}
	return slices.ContainsFunc(entries, func(entry string) bool {
		if strings.HasPrefix(entry, "../") {
			entry = path.Join(folder, entry)
		}
		return covers(entry, imported)
	})
}

func covers(entry, pkg string) bool {
	folder, whole := strings.CutSuffix(entry, "/...")
	return pkg == folder || whole && (folder == "." || strings.HasPrefix(pkg, folder+"/"))
}

// memberlistLog turns what memberlist writes to a log.Logger into slog records.
const memberlistLog = "gossip/logging.go"

func TestImportsRunDownwards(t *testing.T) {
	t.Parallel()
	for _, s := range library(t) {
		if _, ok := ruleOf(s.pkg); !ok {
			t.Errorf("%s: no folder above package %s has a rule: move it into one, or add a rule", s.name, s.pkg)
			continue
		}
		for _, imp := range s.file.Imports {
			path := strings.Trim(imp.Path.Value, `"`)
			rest, ours := strings.CutPrefix(path, module+"/")
			if ours && !mayImport(s.pkg, rest) {
				t.Errorf("%s imports %s, which package %s may not", s.name, rest, s.pkg)
			}
			if strings.HasPrefix(path, "github.com/prometheus/") && s.pkg != "copycatprom" {
				t.Errorf("%s imports %s, which only copycatprom may", s.name, path)
			}
			if strings.HasPrefix(path, "github.com/aws/") && s.pkg != "archive/s3" {
				t.Errorf("%s imports %s, which only archive/s3 may", s.name, path)
			}
			if strings.HasPrefix(path, "go.etcd.io/bbolt") && s.pkg != "copycatbolt" {
				t.Errorf("%s imports %s, which only copycatbolt may", s.name, path)
			}
			if path == "log" && s.name != memberlistLog {
				t.Errorf("%s imports log: logging goes through the user's slog.Logger", s.name)
			}
		}
	}
}

func TestImportRulesFollowTheTree(t *testing.T) {
	t.Parallel()
	for folder := range allowed {
		if _, err := os.Stat(filepath.Join(moduleRoot, folder)); err != nil {
			t.Errorf("a rule has no folder: %v", err)
		}
	}
	for _, pair := range [][2]string{
		{"internal/sys/errno", "id"},
		{"wal", "snapshot"},
		{"gossip", "internal/transport"},
		{"raftgroup", "internal/transport"},
		{"raftgroup/internal/grouplog", "raftgroup/internal/sched"},
		{"internal/node/disk/stores", "internal/node/cluster/peers"},
		{"internal/observe/health", "internal/node"},
		{"internal/structure/backup", "internal/node"},
		{"internal/control/mirror", "internal/node"},
		{"structures/queue", "structures/kv"},
	} {
		if mayImport(pair[0], pair[1]) {
			t.Errorf("the rules let %s import %s", pair[0], pair[1])
		}
	}
	if folder, ok := ruleOf("internal/new"); ok {
		t.Errorf("a new folder in internal falls under the rule of %s", folder)
	}
}
