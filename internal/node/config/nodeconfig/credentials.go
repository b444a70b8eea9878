package nodeconfig

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"

	"github.com/copycat-replication/copycat/internal/fault"
	"github.com/copycat-replication/copycat/internal/node/config/setting"
	"github.com/copycat-replication/copycat/security"
)

// Credentials returns the keys and the TLS configuration.
func (c *Config) Credentials() security.Credentials {
	return security.Credentials{Key: c.ClusterKey, OtherKeys: c.OtherClusterKeys, TLS: c.TLS}
}

// CredentialFiles returns the files that the node reloads.
func (c *Config) CredentialFiles() security.Files { return c.CredentialOrigin.Files(c.Credentials()) }

// LoadCredentials implements copycat.Config.LoadCredentials.
func (c *Config) LoadCredentials(f security.Files) error {
	v := flagValues{Config: *c, files: f}
	err := errors.Join(
		parseFile("cluster key file", f.ClusterKey, v.parseKey),
		parseFile("file of other cluster keys", f.OtherClusterKeys, v.parseOtherKeys),
		v.loadTLS(),
	)
	if f == (security.Files{}) {
		err = errors.New("no credential file is named") // a path that failed to arrive must not turn security off
	}
	if err != nil {
		return fmt.Errorf("%w: %w", fault.ErrConfig, err)
	}
	v.recordOrigin()
	*c = v.Config
	return nil
}

func parseFile(what, path string, parse func(text string) error) error {
	if path == "" {
		return nil
	}
	content, err := setting.ReadFile(path)
	if err == nil {
		err = parse(string(content))
	}
	if err != nil {
		return fmt.Errorf("%s: %w", what, err)
	}
	return nil
}

// recordOrigin adds the files that were just read to those that still apply from an earlier call.
func (v *flagValues) recordOrigin() {
	f := v.CredentialFiles()
	f.ClusterKey = cmp.Or(rereadable(v.files.ClusterKey), f.ClusterKey)
	f.OtherClusterKeys = cmp.Or(rereadable(v.files.OtherClusterKeys), f.OtherClusterKeys)
	if paths := []string{rereadable(v.files.TLSCert), rereadable(v.files.TLSKey), rereadable(v.files.TLSCA)}; !slices.Contains(paths, "") {
		f.TLSCert, f.TLSKey, f.TLSCA = paths[0], paths[1], paths[2]
	}
	if v.CredentialOrigin = nil; f != (security.Files{}) {
		v.CredentialOrigin = security.NewOrigin(f, v.Credentials())
	}
}

// rereadable returns the absolute path of a regular file. It returns "" for a pipe, which can be read only once.
func rereadable(path string) string {
	path, err := filepath.Abs(setting.ExpandHome(path))
	if info, missing := os.Stat(path); err != nil || missing != nil || !info.Mode().IsRegular() {
		return ""
	}
	return path
}

// modeFaults returns the contradictions between SecurityMode and the credentials.
func (c *Config) modeFaults() []error {
	if err := c.SecurityMode.Check(); err != nil {
		return []error{fmt.Errorf("SecurityMode %w", err)}
	}
	p, _ := c.SecurityMode.Resolve(c.Credentials(), "")
	if wanted := c.SecurityMode.Posture(); wanted.AcceptsPlain() && !wanted.SendsPlain() && !p.AcceptsPlain() {
		return []error{fmt.Errorf("SecurityMode %q sends secured traffic, but the ClusterKey or TLS for that is not set", c.SecurityMode)}
	}
	if err := c.CheckPosture(p); err != nil {
		return []error{err}
	}
	return nil
}

// CheckPosture refuses a single port that looks closed by TLS, while its gossip still accepts traffic without the key.
func (c *Config) CheckPosture(p security.Posture) error {
	if c.SinglePort && p.TLS == security.Required && p.Key.Optional() {
		return fmt.Errorf("SinglePort with strict TLS needs a strict ClusterKey, but SecurityMode %q makes the key optional, so anyone who "+
			"reaches the port could join: add the key before SinglePort, and remove TLS before the key", c.SecurityMode)
	}
	return nil
}
