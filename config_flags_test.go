package copycat

import (
	"bytes"
	"crypto/tls"
	"encoding/hex"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/copycat-replication/copycat/internal/node/creds/pki"
)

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
