package nodeconfig

import (
	"flag"
	"fmt"
	"maps"
	"os"
	"regexp"
	"slices"
	"strings"

	"github.com/copycat-replication/copycat/internal/fault"
	"github.com/copycat-replication/copycat/internal/node/config/setting"
	"github.com/copycat-replication/copycat/internal/text/suggest"
	"github.com/copycat-replication/copycat/internal/text/usertext"
)

// Prefix begins the name of every variable.
const Prefix = "COPYCAT_"

// foreignVariable matches NAME=VALUE of what Kubernetes sets for a Service whose name begins with
// copycat, and the switch for this module's long tests, which resembles COPYCAT_LOG.
var foreignVariable = regexp.MustCompile(`^COPYCAT_(SERVICE_|PORT_|LONG=|\w+_SERVICE_(HOST|PORT)|\w+_PORT(_\d+_|=(tcp|udp|sctp)://))`)

// synonyms are names that people guess from the fields of Config, or from other systems.
var synonyms = map[string]string{
	"HOSTNAME": "HOST", "ADVERTISEHOST": "HOST", "BINDADDRESS": "BIND", "BINDADDR": "BIND", "DATADIR": "DIR", "DIRECTORY": "DIR",
	"PEERSTOCONTACT": "PEERS", "SEEDS": "PEERS", "JOIN": "PEERS", "NODENAME": "NAME", "DATACENTER": "DC", "LOGLEVEL": "LOG",
	"KEY": "CLUSTER_KEY", "GOSSIPKEY": "CLUSTER_KEY", "KEYFILE": "CLUSTER_KEY_FILE", "TLS": "TLS_DIR", "CERTSDIR": "TLS_DIR",
}

// unknownVariables maps each variable that begins like ours and belongs to no flag of fs to the nearest
// valid one. A variable named after one of the program's own flags is not read either, and maps to itself.
// It returns nil if there is none.
func unknownVariables(fs *flag.FlagSet) (unknown map[string]string) {
	valid := map[string]string{"CONFIG": Prefix + "CONFIG"}
	isRead := map[string]bool{Prefix + "CONFIG": fs.Lookup("config") == nil}
	fs.VisitAll(func(f *flag.Flag) {
		variable := Prefix + strings.ToUpper(strings.ReplaceAll(f.Name, "-", "_"))
		valid[stem(f.Name)] = variable
		isRead[variable] = isRead[variable] || setting.HasVariable(f)
	})
	for _, pair := range os.Environ() {
		name, value, _ := strings.Cut(pair, "=")
		if !strings.HasPrefix(squeeze(name), "COPYCAT") || foreignVariable.MatchString(pair) {
			continue
		}
		nearest, _ := suggest.Nearest(usertext.Shorten(stem(name), 64), slices.Sorted(maps.Keys(valid)))
		if nearest = valid[nearest]; synonyms[stem(name)] != "" && valid[stem(name)] == "" {
			nearest = Prefix + synonyms[stem(name)]
		}
		if read, set := os.LookupEnv(nearest); set && read == value && strings.EqualFold(name, nearest) {
			if isRead[nearest] {
				continue // also another case, where the system ignores that
			}
			nearest = name
		}
		if unknown == nil {
			unknown = map[string]string{}
		}
		unknown[name] = nearest
	}
	return unknown
}

func squeeze(name string) string {
	return strings.NewReplacer("_", "", "-", "", ".", "", " ", "").Replace(strings.ToUpper(name))
}

func stem(name string) string { return strings.TrimPrefix(squeeze(name), "COPYCAT") }

// isNearMiss reports whether the variable name was probably meant as valid.
func isNearMiss(name, valid string) bool {
	got, want := stem(name), stem(valid)
	_, distance := suggest.Nearest(got, []string{want})
	swapped := slices.Equal(slices.Sorted(slices.Values([]byte(got))), slices.Sorted(slices.Values([]byte(want))))
	suffixed := slices.ContainsFunc([]string{"FILE", "PATH", "LIST"}, func(s string) bool { return got == want+s })
	return distance <= 1 || distance == 2 && len(want) > 4 || swapped || suffixed || Prefix+synonyms[got] == valid
}

// Misspellings logs every unknown variable, and returns a warning for each near miss. The others may
// belong to the program.
func (c *Config) Misspellings() (warnings []Warning) {
	for _, name := range slices.Sorted(maps.Keys(c.UnknownVariables)) {
		nearest := c.UnknownVariables[name]
		if nearest == name {
			c.Logger.Warn("environment variable is ignored, because the flag of that name is the program's own", "variable", name)
			continue
		}
		c.Logger.Warn("unknown environment variable is ignored", "variable", name, "nearest", nearest)
		if isNearMiss(name, nearest) {
			warnings = append(warnings, Warning{
				Cause:  fmt.Errorf("%w: the variable %s is unknown; the nearest valid one is %s", fault.ErrConfig, usertext.Quote(name), nearest),
				Remedy: "rename or unset the variable, and restart the node",
			})
		}
	}
	return warnings
}

// withSynonyms gives the settings those of their variables.
func withSynonyms(settings []setting.Setting) []setting.Setting {
	for _, synonym := range slices.Sorted(maps.Keys(synonyms)) {
		if i := slices.IndexFunc(settings, func(s setting.Setting) bool { return stem(s.Name) == stem(synonyms[synonym]) }); i >= 0 {
			settings[i].Synonyms = append(settings[i].Synonyms, strings.ToLower(synonym))
		}
	}
	return settings
}
