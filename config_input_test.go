package copycat

import (
	"errors"
	"flag"
	"fmt"
	"slices"
	"strings"
	"testing"
)

func TestConfigFile(t *testing.T) {
	t.Setenv("COPYCAT_RACK", "env")
	t.Setenv("COPYCAT_CONFIG", fileHolding(t, "\ufeff---\r\ndc:\u00a0no # Norway\r\nrack: file\r\nname: file\r\nhost:\r\nbootstrap: yes\r\n"+
		"peers:\r\n  - a:1\r\n  - '[::1]:2'\r\nown: 01\r\ncluster-key-file: "+fileHolding(t, flagKey)))
	var fs flag.FlagSet
	own, c := fs.String("own", "", ""), DefaultConfig()
	if err := c.ParseFlags(&fs, []string{"-name", "flag"}); err != nil {
		t.Fatal(err)
	}
	got := fmt.Sprintln(c.DataCenter, c.Rack, c.NodeName, c.Hostname, c.Bootstrap, c.PeersToContact, *own, len(c.ClusterKey))
	if want := "no env flag 127.0.0.1 true [a:1,[::1]:2] 01 16\n"; got != want {
		t.Errorf("got %swant %s", got, want)
	}
}

func TestMalformedConfigFile(t *testing.T) {
	t.Parallel()
	for content, want := range map[string]string{
		"dc: a\npeer: b":                      `line 2: "peer": unknown key; the nearest is peers`,
		"dc: a\n\ndc: b":                      `line 3: "dc": the key appears twice`,
		"join-timeout: 30":                    `line 1: "join-timeout": "30" is not a duration`,
		"dc: [a, b]":                          "single value",
		"peers: &p [*p]":                      "single value",
		"dc: “berlin”":                        "typographic",
		"tls-dir:":                            "empty",
		"```yaml\ndc: a\n```":                 "Markdown fence",
		"# nothing":                           "no settings",
		"dc: a\n---\ndc: b":                   "line 3: a second",
		"dc: a\n  rack: b":                    "line 2",
		"cluster-key:" + flagKey:              "space after the colon",
		"{cluster-key=" + flagKey + "}":       "unknown key",
		"cluster-key: " + flagKey + " orphan": "neither hex nor base64",
	} {
		err := parseFlagsInto(new(Config), t.Output(), "-config", fileHolding(t, content))
		if !errors.Is(err, ErrConfig) || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), flagKey) {
			t.Errorf("%q: got %v, want %q and no key", content, err, want)
		}
	}
}

func TestMisspelledVariables(t *testing.T) {
	start := func(t *testing.T, dir string) (conditions []Condition, err error) {
		cc, err := NewCopyCat(configOfFlags(t, "-dir", dir, "-profile", "local"))
		if err != nil {
			return nil, err
		}
		defer cc.Shutdown()
		return slices.DeleteFunc(cc.Status().Conditions, func(c Condition) bool { return c.Kind != ConditionSuspectConfig }), nil
	}
	for _, name := range []string{"SERVICE_HOST", "PORT", "PORT_80_TCP", "HTTP_PORT", "PEER_SERVICE_PORT", "LONG", "BACKUP_BUCKET"} {
		t.Setenv("COPYCAT_"+name, "tcp://127.0.0.1:80")
	}
	used := t.TempDir()
	if conditions, err := start(t, used); err != nil || len(conditions) > 0 {
		t.Fatalf("with the variables of others: %v, %v", conditions, err)
	}
	for name, meant := range map[string]string{
		"COPYCAT_PEER": "PEERS", "COPYCAT_CLUSTERKEY": "CLUSTER_KEY", "copycat_peers": "PEERS", "COPY_CAT_DC": "DC",
		"COPYCAT_HOTS": "HOST", "COPYCAT_DATA_DIR": "DIR", "COPYCAT_TLS_CERT_FILE": "TLS_CERT", "COPYCAT_CONFIG_FILE": "CONFIG",
	} {
		t.Run(name, func(t *testing.T) {
			t.Setenv(name, flagKey)
			_, refusal := start(t, t.TempDir())
			said := fmt.Sprint(refusal)
			if !errors.Is(refusal, ErrConfig) || !strings.Contains(said, name) || !strings.HasSuffix(said, "COPYCAT_"+meant) || strings.Contains(said, flagKey) {
				t.Errorf("a new node: %v", refusal)
			}
		})
	}
	t.Setenv("COPYCAT_PEER", "x")
	if conditions, err := start(t, used); err != nil || !strings.Contains(fmt.Sprint(conditions), `COPYCAT_PEER"`) {
		t.Errorf("a node with data: %v, %v", conditions, err)
	}
}
