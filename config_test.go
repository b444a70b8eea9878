package copycat

import (
	"bytes"
	"crypto/tls"
	"encoding/base64"
	"encoding/binary"
	"encoding/hex"
	"encoding/pem"
	"errors"
	"flag"
	"fmt"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"
	"unicode/utf16"

	"github.com/copycat-replication/copycat/internal/node/config/nodeconfig"
	"github.com/copycat-replication/copycat/internal/node/creds/pki"
	"github.com/copycat-replication/copycat/internal/testing/long"
)

func TestInputAsTyped(t *testing.T) {
	t.Parallel()
	typed := nodeconfig.Config{GossipPort: 7, PeersToContact: []string{"a:1,b; tcp://c:2/ ::1"}}
	if got, want := typed.WithDefaults().PeersToContact, []string{"a:1", "b:7", "c:2", "[::1]:7"}; !slices.Equal(got, want) {
		t.Errorf("peers: %q", got)
	}
	for _, text := range []string{" " + (ID{1}).String() + "@2\n", "01000000-0000-0000-0000-000000000000"} {
		if got, err := ParseID(text); err != nil || got.CompareTo(&ID{1}) != 0 {
			t.Errorf("ID %q: %v, %v", text, got, err)
		}
	}
	key := bytes.Repeat([]byte("s"), 16)
	for _, text := range []string{fmt.Sprintf("%x\n", key), "c3Nzc3Nzc3Nzc3Nzc3Nzcw=="} {
		if got, err := ParseClusterKey(text); err != nil || !bytes.Equal(got, key) {
			t.Errorf("key %q: %v", text, err)
		}
	}
	cfg := &Config{JoinTimeout: 30, ReplaceAfter: time.Minute, ClusterKey: key}
	if warnings := (*nodeconfig.Config)(cfg).CorrectInput(); len(warnings) != 1 || cfg.JoinTimeout != 30*time.Second {
		t.Errorf("JoinTimeout %s, warnings %v", cfg.JoinTimeout, warnings)
	}
	var out strings.Builder
	fmt.Fprintf(&out, "%v %+v %#v %s", cfg, *cfg, *cfg, cfg)
	slog.New(slog.NewJSONHandler(&out, nil)).Info("", "config", cfg)
	for _, shown := range []string{"ssss", "115 115", "0x73", "c3Nz"} {
		if strings.Contains(out.String(), shown) {
			t.Errorf("the key is shown: %s", &out)
		}
	}
}

const flagKey = "5ec2e75ec2e75ec2e75ec2e75ec2e701"

func parseFlagsInto(c *Config, output io.Writer, args ...string) error {
	fs := flag.NewFlagSet("test", flag.ContinueOnError)
	fs.SetOutput(output)
	return c.ParseFlags(fs, args)
}

func configOfFlags(t *testing.T, args ...string) *Config {
	t.Helper()
	var c Config
	if err := parseFlagsInto(&c, t.Output(), args...); err != nil {
		t.Fatalf("%q: %v", args, err)
	}
	return &c
}

func fileHolding(t *testing.T, content string) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "file")
	if err := os.WriteFile(path, []byte(content), 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

func contentOf(t *testing.T, path string) string {
	t.Helper()
	content, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	return string(content)
}

// tlsDirs returns the -tls-dir of the nodes "a" and "b" of one CA.
func tlsDirs(t *testing.T) (a, b string) {
	t.Helper()
	dir, hosts := t.TempDir(), []string{"127.0.0.1"}
	if _, err := pki.Issue(dir, []pki.Node{{Name: "a", Hosts: hosts}, {Name: "b", Hosts: hosts}}, time.Now(), time.Now().Add(time.Hour)); err != nil {
		t.Fatal(err)
	}
	return filepath.Join(dir, "a"), filepath.Join(dir, "b")
}

// The flag that the manual gives for a field, and its variable, must set that field and no other.
func TestEveryConfigFieldHasAFlag(t *testing.T) {
	page := contentOf(t, "docs/reference/config.md")
	tlsDir, _ := tlsDirs(t)
	samples := map[string]string{
		"bool": "true", "time.Duration": "7s", "gossip.Profile": "wan", "[]uint8": flagKey, "[][]uint8": flagKey,
		"*tls.Config": tlsDir, "*slog.Logger": "debug", "security.Mode": "accept",
	}
	derived := func(field string) bool { return field == "UnknownVariables" || field == "CredentialOrigin" }
	for field := range reflect.TypeFor[Config]().Fields() {
		if onlyInCode := field.Name == "Listener" || field.Name == "Dial"; onlyInCode || derived(field.Name) {
			continue
		}
		t.Run(field.Name, func(t *testing.T) {
			row := regexp.MustCompile("(?m)^\\| `" + field.Name + "` \\|[^|]+\\| `-([a-z-]+)`").FindStringSubmatch(page)
			if row == nil {
				t.Fatal("no flag: add one to internal/node/config/nodeconfig/flags.go and docs/reference/config.md")
			}
			sample, special := samples[field.Type.String()]
			if !special {
				sample = "7"
			}
			byFlag := configOfFlags(t, "-"+row[1]+"="+sample)
			t.Setenv("COPYCAT_"+strings.ToUpper(strings.ReplaceAll(row[1], "-", "_")), sample+"\r")
			for _, c := range []*Config{byFlag, configOfFlags(t)} {
				for other, value := range reflect.ValueOf(*c).Fields() {
					if !derived(other.Name) && value.IsZero() == (other.Name == field.Name) {
						t.Errorf("after -%s, %s is %v", row[1], other.Name, value)
					}
				}
			}
		})
	}
	var fs flag.FlagSet
	new(Config).RegisterFlags(&fs)
	fs.VisitAll(func(f *flag.Flag) {
		if !strings.Contains(page, "`-"+f.Name+"`") {
			t.Errorf("the manual does not list -%s", f.Name)
		}
	})
}

func TestFlagsOverrideEnvironmentOverridesConfig(t *testing.T) {
	for name, value := range map[string]string{
		"DC": "env", "RACK": "env", "DIR": "env", "HOST": "", "BOOTSTRAP": "1", "CLUSTER_KEY": "overridden",
		"PORT": "tcp://127.0.0.1:80", // as Kubernetes sets it for a Service named copycat
	} {
		t.Setenv("COPYCAT_"+name, value)
	}
	got, want := DefaultConfig(), DefaultConfig()
	var fs flag.FlagSet
	own := fs.String("dir", "", "the program's own")
	err := got.ParseFlags(&fs, []string{
		"-dc", "flag", "-dir", "own", "-bootstrap=false", "-non-voting", "-window-bytes", "1.5 MiB", "-peers", "",
		"-cluster-key-file", fileHolding(t, "\ufeff"+flagKey+"\r\n"), "-other-cluster-keys-file", fileHolding(t, strings.Repeat("\ufeff"+flagKey+"\r\n", 2)),
	})
	key, _ := hex.DecodeString(flagKey)
	want.DataCenter, want.Rack, want.NonVoting, want.WindowBytes = "flag", "env", true, 3<<19
	want.UnknownVariables = got.UnknownVariables // whatever the test was started with
	want.CredentialOrigin = got.CredentialOrigin
	want.PeersToContact, want.ClusterKey, want.OtherClusterKeys = []string{}, key, [][]byte{key, key}
	if err != nil || *own != "own" || !reflect.DeepEqual(got, want) {
		t.Errorf("got %v, -dir %q, %v\nwant %v", got, *own, err, want)
	}
}

func TestMalformedFlags(t *testing.T) {
	t.Parallel()
	a, b := tlsDirs(t)
	for want, args := range map[string][]string{
		`-port: "70000" is too large`:                 {"-port", "70000"},
		`-capacity: "5000000000" is too large`:        {"-capacity", "5000000000"},
		`-window-bytes: "9EiB" is too large`:          {"-window-bytes", "9EiB"},
		`"1,5MB" is not a size`:                       {"-window-bytes", "1,5MB"},
		"such as 30s\n-profile: \"moon\"":             {"-join-timeout", "30", "-profile", "moon"},
		"-log-format":                                 {"-log-format", "xml"},
		"-cluster-key: the cluster key is neither":    {"-cluster-key", flagKey + "!"},
		"-other-cluster-keys: number 2":               {"-other-cluster-keys", flagKey + "," + flagKey + "00"},
		"-cluster-key-file: the cluster key has 0":    {"-cluster-key-file", fileHolding(t, "\n")},
		"-cluster-key-file: no such file":             {"-cluster-key-file", flagKey},
		"is binary":                                   {"-cluster-key-file", fileHolding(t, "\xff\xfea\x00a")},
		"larger than":                                 {"-cluster-key-file", fileHolding(t, strings.Repeat(flagKey, 1<<16))},
		"-cluster-key and -cluster-key-file are both": {"-cluster-key", flagKey, "-cluster-key-file", "x"},
		"-tls-key: expected a path":                   {"-tls-key", "-----BEGIN PRIVATE KEY-----\n" + flagKey},
		"TLS key file":                                {"-tls-dir", a, "-tls-key", flagKey},
		"all of -tls-cert":                            {"-tls-cert", a + "/tls.crt"},
		"does not match":                              {"-tls-dir", a, "-tls-key", b + "/tls.key"},
		"holds no PEM certificate":                    {"-tls-dir", a, "-tls-ca", a + "/tls.key"},
	} {
		var c Config
		var output strings.Builder
		err := parseFlagsInto(&c, &output, append(args, "-dc", "valid")...)
		if said := fmt.Sprint(err, &output); !errors.Is(err, ErrConfig) || !strings.Contains(said, want) || strings.Contains(said, flagKey[:8]) {
			t.Errorf("%q: got %q, want ErrConfig with %q and no key", args, said, want)
		}
		if !reflect.ValueOf(c).IsZero() {
			t.Errorf("%q changed the Config to %v", args, c)
		}
	}
}

func TestEmptyVariableDoesNotDisableSecurity(t *testing.T) {
	for _, name := range []string{"COPYCAT_CLUSTER_KEY", "COPYCAT_CLUSTER_KEY_FILE", "COPYCAT_TLS_DIR"} {
		t.Run(name, func(t *testing.T) {
			t.Setenv(name, "")
			if err := parseFlagsInto(new(Config), t.Output()); !errors.Is(err, ErrConfig) || !strings.Contains(err.Error(), name) {
				t.Errorf("got %v", err)
			}
		})
	}
}

func TestFlagsShowNoKey(t *testing.T) {
	t.Setenv("COPYCAT_CLUSTER_KEY", flagKey)
	shown := func(c *Config, args ...string) string {
		var out strings.Builder
		var fs flag.FlagSet
		fs.SetOutput(&out)
		if err := c.ParseFlags(&fs, append(args, "-h")); !errors.Is(err, flag.ErrHelp) {
			t.Fatal(err)
		}
		fs.VisitAll(func(f *flag.Flag) { out.WriteString(f.Value.String()) })
		return out.String()
	}
	key := bytes.Repeat([]byte{7}, 16)
	got := shown(&Config{ClusterKey: key, OtherClusterKeys: [][]byte{key}}, "-cluster-key", flagKey, "-other-cluster-keys", flagKey)
	if got != shown(new(Config)) || strings.Contains(got, flagKey) || !strings.Contains(got, "$COPYCAT_CLUSTER_KEY_FILE") {
		t.Errorf("the usage depends on the keys, or lacks a variable:\n%s", got)
	}
}

func TestTLSFlagsFollowARenewal(t *testing.T) {
	t.Parallel()
	a, b := tlsDirs(t)
	c := configOfFlags(t, "-tls-dir", a).TLS
	if c.ClientAuth != tls.RequireAndVerifyClientCert || c.ClientCAs == nil {
		t.Error("TLS is not mutual")
	}
	var names []string
	for _, file := range []string{"/tls.crt", "/tls.key"} {
		fromWindows := "\ufeff" + strings.ReplaceAll(contentOf(t, b+file), "\n", "\r\n")
		if err := os.WriteFile(a+file, []byte(fromWindows), 0o600); err != nil {
			t.Fatal(err)
		}
		server, serverErr := c.GetCertificate(nil)
		client, clientErr := c.GetClientCertificate(nil)
		if err := errors.Join(serverErr, clientErr); err != nil {
			t.Fatal(err)
		}
		names = append(names, server.Leaf.Subject.CommonName, client.Leaf.Subject.CommonName)
	}
	if !slices.Equal(names, []string{"a", "a", "b", "b"}) {
		t.Errorf("presented %v, want the old certificate until both files are new", names)
	}
}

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
