package copycat

import (
	"encoding/base64"
	"encoding/binary"
	"encoding/pem"
	"errors"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"unicode/utf16"

	"github.com/copycat-replication/copycat/internal/node/config/nodeconfig"
	"github.com/copycat-replication/copycat/internal/testing/long"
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
	long.Medium(t)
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

func TestVariableOfOwnFlagIsLogged(t *testing.T) {
	t.Setenv("COPYCAT_ARCHIVE", "s3://bucket/app")
	t.Setenv("COPYCAT_CONFIG", "program.toml")
	var log strings.Builder
	flags := flag.NewFlagSet("program", flag.ContinueOnError)
	flags.SetOutput(&log)
	flags.String("archive", "", "")
	flags.String("config", "", "")
	config := new(Config)
	if err := config.ParseFlags(flags, []string{"-dir", t.TempDir(), "-profile", "local", "-log", "warn"}); err != nil {
		t.Fatal(err)
	}
	cc, err := NewCopyCat(config)
	if err != nil {
		t.Fatalf("the node founds no cluster: %v", err)
	}
	cc.Shutdown()
	for _, name := range []string{"COPYCAT_ARCHIVE", "COPYCAT_CONFIG"} {
		if !strings.Contains(log.String(), "variable="+name) {
			t.Errorf("%s is not in the log: %s", name, &log)
		}
	}
}

func utf16File(t *testing.T, text string) string {
	encoded := []byte{0xff, 0xfe}
	for _, unit := range utf16.Encode([]rune(text)) {
		encoded = binary.LittleEndian.AppendUint16(encoded, unit)
	}
	return fileHolding(t, string(encoded))
}

func TestFilesAsPeopleSaveThem(t *testing.T) {
	t.Parallel()
	a, _ := tlsDirs(t)
	long := flagKey + flagKey
	for _, file := range []string{
		utf16File(t, long+"\r\n"), fileHolding(t, "# the key\n\""+long+"\"\u200b\n"), fileHolding(t, long[:60]+"\r\n"+long[60:]), fileHolding(t, "```\r"+long+"\r```"),
	} {
		if got := configOfFlags(t, "-cluster-key-file", file).ClusterKey; fmt.Sprintf("%x", got) != long {
			t.Errorf("%q: got %x", contentOf(t, file), got)
		}
	}
	c := configOfFlags(t, "-config", utf16File(t, "dc: München\r\nport: 08080\r\ncapacity: 07"), "-tls-key", utf16File(t, contentOf(t, a+"/tls.key")),
		"-tls-cert", fileHolding(t, "    "+strings.ReplaceAll(contentOf(t, a+"/tls.crt"), "\n", "\n    ")),
		"-tls-ca", fileHolding(t, strings.ReplaceAll(contentOf(t, a+"/ca.crt"), "\n", `\n`)))
	if c.DataCenter != "München" || c.CopyCatPort != 8080 || c.Capacity != 7 || c.TLS == nil {
		t.Errorf("got %v", c)
	}
}

func TestErrorsNameWhatAFileIs(t *testing.T) {
	t.Parallel()
	a, _ := tlsDirs(t)
	cert, key := contentOf(t, a+"/tls.crt"), contentOf(t, a+"/tls.key")
	der := func(text string) string {
		block, _ := pem.Decode([]byte(text))
		return string(block.Bytes)
	}
	for _, c := range []struct{ flag, content, want string }{
		{"-tls-key", "-----BEGIN ENCRYPTED PRIVATE KEY-----\nAAAA\n-----END ENCRYPTED PRIVATE KEY-----\n", "passphrase"},
		{"-tls-key", "-----BEGIN EC PRIVATE KEY-----\nProc-Type: 4,ENCRYPTED\n\nAAAA\n-----END EC PRIVATE KEY-----\n", "passphrase"},
		{"-tls-key", der(key), "DER private key"},
		{"-tls-key", cert, `but a "CERTIFICATE"`},
		{"-tls-cert", der(cert), "DER certificate"},
		{"-tls-ca", der(cert), "DER certificate"},
		{"-tls-ca", base64.StdEncoding.EncodeToString([]byte(cert)), "base64 -d"},
		{"-cluster-key-file", key, "PEM"},
		{"-cluster-key-file", strings.Repeat("\xa1", 32), "binary"},
		{"-cluster-key-file", flagKey + "\n" + flagKey, "2 lines"},
		{"-config", "\x1f\x8b\x08", "gzip"},
		{"-config", "dc: a\nrack: M\xfcnchen", "line 2 is not UTF-8"},
		{"-config", "data-dir: x", "the nearest is dir"},
		{"-config", "Key_File: x", "the nearest is cluster-key-file"},
	} {
		if err := parseFlagsInto(new(Config), t.Output(), "-tls-dir", a, c.flag, fileHolding(t, c.content)); !errors.Is(err, ErrConfig) || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%s: got %v, want %q", c.flag, err, c.want)
		}
	}
	if _, err := VerifyBackup(t.Context(), strings.NewReader("\x1f\x8b\x08\x00\x00\x00\x00\x00\x00\x03"), RestoreOptions{}); !errors.Is(err, ErrBackupCorrupt) || !strings.Contains(err.Error(), "gzip") {
		t.Errorf("a compressed backup: %v", err)
	}
}

func TestErrorsAreShort(t *testing.T) {
	long.Medium(t)
	t.Parallel()
	long := strings.Repeat("x", 100_000)
	var unknown strings.Builder
	for i := range 900 {
		fmt.Fprintf(&unknown, "key%d: 1\n", i)
	}
	for i, c := range []struct{ content, want string }{
		{"port: " + long, "is not a port"}, {"profile: " + long, "none of"}, {"security-mode: " + long, "none of"}, {"? " + long + "\n: 1", "unknown key"},
		{"dc: *" + long, "anchor"}, {"dc: " + long, "DataCenter"}, {"tls-dir: " + long, "TLS"}, {"peers: " + strings.Repeat("a:b:c,", 1000), "more"}, {unknown.String(), "and 880 more"},
		{"dc: &a x\npeers: [" + strings.Repeat("*a,", 150_000) + "]", "aliases"}, {"dc: &a " + long + "\npeers: [" + strings.Repeat("*a,", 900) + "]", "aliases"},
	} {
		config := new(Config)
		err := parseFlagsInto(config, t.Output(), "-config", fileHolding(t, c.content))
		if err == nil {
			err = (*nodeconfig.Config)(config).WithDefaults().Validate()
		}
		if said := fmt.Sprint(err); len(said) > 4000 || strings.Count(said, "\n") > 20 || !strings.Contains(said, c.want) {
			t.Errorf("case %d: got %d bytes, want %q: %.300s", i, len(said), c.want, said)
		}
	}
}

// memberDir returns a directory with the identity of a node that is in a cluster.
func memberDir(t *testing.T, name string) string {
	dir := filepath.Join(t.TempDir(), name)
	identity := `{"version": 1, "node_id": "01ARZ3NDEKTSV4RRFFQ69G5FAV", "cluster_id": "01ARZ3NDEKTSV4RRFFQ69G5FAW"}`
	if err := errors.Join(os.Mkdir(dir, 0o700), os.WriteFile(filepath.Join(dir, "node.json"), []byte(identity), 0o600)); err != nil {
		t.Fatal(err)
	}
	return dir
}

func TestAmbiguousValuesAreRefusedWithBothMeanings(t *testing.T) {
	t.Parallel()
	if asBase64, err := ParseClusterKey(flagKey + "="); err != nil || len(asBase64) != 24 { // which the message recommends
		t.Fatalf("got %d bytes: %v", len(asBase64), err)
	}
	for content, want := range map[string]string{
		"port: 011000":           "write 11000, or 4608",
		"capacity: 010":          "write 10, or 8",
		"own: 010":               "write 10, or 8",
		"snapshot-bytes: 64.000": "write 64000 or 64",
		"dc: !ENV SITE":          "remove the tag",
		"cluster-key-file: " + fileHolding(t, flagKey[:16]+"\n"+flagKey[16:]+"\n"): "append =",
	} {
		for _, dir := range []string{t.TempDir(), memberDir(t, "data")} {
			var fs flag.FlagSet
			fs.SetOutput(t.Output())
			fs.Int("own", 0, "")
			err := new(Config).ParseFlags(&fs, []string{"-dir", dir, "-config", fileHolding(t, content)})
			if !errors.Is(err, ErrConfig) || !strings.Contains(err.Error(), want) {
				t.Errorf("%s in %s: got %v, want %q", content, dir, err, want)
			}
		}
	}
}

func TestLiteralValuesAreRefused(t *testing.T) {
	t.Chdir(t.TempDir())
	for _, c := range []Config{
		{CopyCatDataDir: "${STATE_DIRECTORY}"}, {CopyCatDataDir: `"/var/lib/copycat"`}, {CopyCatDataDir: "data/node$N"}, {CopyCatDataDir: `%APPDATA%\copycat`},
		{CopyCatDataDir: "data # the volume"}, {CopyCatDataDir: "data\r"}, {CopyCatDataDir: "~copycat/data"}, {DataCenter: "$(ZONE)"}, {DataCenter: "'berlin'"}, {Rack: "{{ rack }}"},
		{PeersToContact: []string{"${PEERS}"}, Bootstrap: true},
	} {
		if _, err := NewCopyCat(&c); !errors.Is(err, ErrConfig) || !strings.Contains(err.Error(), "literally") {
			t.Errorf("%v: got %v", c, err)
		}
	}
	if _, err := Restore(t.Context(), strings.NewReader(""), "${STATE_DIRECTORY}", RestoreOptions{}); !errors.Is(err, ErrConfig) {
		t.Errorf("a restore: got %v", err)
	}
	if made, err := os.ReadDir("."); err != nil || len(made) > 0 {
		t.Errorf("the refused nodes have left %v, %v", made, err)
	}
	if _, err := NewCopyCat(&Config{CopyCatDataDir: memberDir(t, "${STATE_DIRECTORY}")}); !errors.Is(err, ErrConfig) || !strings.Contains(err.Error(), "first move it") {
		t.Errorf("a node with data: got %v", err)
	}
	c := (&nodeconfig.Config{CopyCatDataDir: "it's 100% (new)", DataCenter: "'s-Hertogenbosch"}).WithDefaults()
	if err, warnings := c.Validate(), c.CorrectInput(); err != nil || len(warnings) > 0 {
		t.Errorf("ordinary names: got %v and the warnings %v", err, warnings)
	}
}
