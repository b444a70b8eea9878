package nodeconfig

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode"

	"github.com/copycat-replication/copycat/internal/fault"
	"github.com/copycat-replication/copycat/internal/node/config/setting"
	"github.com/copycat-replication/copycat/internal/node/disk/datadir"
	"github.com/copycat-replication/copycat/internal/text/usertext"
	"github.com/copycat-replication/copycat/internal/vfs"
)

// splitPeers returns the addresses in a list that white space, commas or semicolons separate. It
// removes schemes, and adds port where an address has none. validate refuses what is still malformed.
func splitPeers(list string, port int) (peers []string) {
	for _, peer := range strings.FieldsFunc(list, func(r rune) bool { return r == ',' || r == ';' || unicode.IsSpace(r) }) {
		if _, address, found := strings.Cut(peer, "://"); found {
			peer = strings.TrimSuffix(address, "/")
		}
		if host := strings.TrimSuffix(strings.TrimPrefix(peer, "["), "]"); net.ParseIP(host) != nil || host != "" && !strings.ContainsAny(peer, ":/[]") && !isNumber(host) {
			peer = net.JoinHostPort(host, strconv.Itoa(cmp.Or(port, DefaultGossipPort)))
		}
		peers = append(peers, peer)
	}
	if len(peers) == 0 {
		return strings.Fields(list) // separators alone, as from "$A,$B", must not found a new cluster
	}
	return peers
}

func isNumber(text string) bool { return strings.Trim(text, "0123456789") == "" }

// Warning is a setting that is valid, but most likely not what was meant.
type Warning struct {
	Cause  error
	Remedy string
}

// CorrectInput corrects settings that cannot be meant as they are written, and returns a warning
// for each one that deserves attention. A node that starts with such settings keeps its data.
func (c *Config) CorrectInput() (warnings []Warning) {
	warn := func(remedy, cause string) {
		warnings = append(warnings, Warning{Cause: fmt.Errorf("%w: %s", fault.ErrConfig, cause), Remedy: remedy})
	}
	const unitRemedy = "multiply the number by time.Second"
	if c.JoinTimeout < time.Millisecond { // no peer could answer, and Bootstrap would found a second cluster
		warn(unitRemedy, fmt.Sprintf("JoinTimeout is %s, so the default of %s is used", c.JoinTimeout, defaultJoinTimeout))
		c.JoinTimeout = defaultJoinTimeout
	}
	if c.ReplaceAfter < time.Millisecond {
		warn(unitRemedy, "ReplaceAfter is "+c.ReplaceAfter.String())
	}
	if c.ProposalTimeout > 0 && c.ProposalTimeout < time.Millisecond {
		warn(unitRemedy, "ProposalTimeout is "+c.ProposalTimeout.String())
	}
	if c.ClusterKey != nil && len(c.ClusterKey) == 0 {
		warn("check where the key is read from, or set ClusterKey to nil", "ClusterKey is empty, so the node has no key")
	}
	if p, _ := c.SecurityMode.Resolve(c.Credentials(), ""); c.SecurityMode.Posture().AcceptsPlain() && !p.AcceptsPlain() {
		warn("set the ClusterKey or TLS, or clear SecurityMode", fmt.Sprintf("SecurityMode %q has no ClusterKey or TLS to apply to", c.SecurityMode))
	}
	for _, cause := range c.literals() {
		warn("write the value that was meant; for the directory, first stop the node and move the data there", cause)
	}
	if dir := c.CopyCatDataDir; usertext.IsSwitch(dir) { // no condition, because "no" and "on" are also the codes of places
		c.Logger.Warn("the data directory is taken as a path, because a node always stores its data; write ./ before the name if that is meant", "dir", dir)
	}
	if rest, ok := strings.CutPrefix(filepath.ToSlash(c.CopyCatDataDir)+"/", "~/"); ok {
		home, err := os.UserHomeDir()
		if _, unused := os.Stat(filepath.Join(c.CopyCatDataDir, datadir.IdentityFile)); os.IsNotExist(unused) && err == nil {
			c.CopyCatDataDir = filepath.Join(home, rest)
		} else {
			warn("stop the node, move the directory, and give its absolute path", fmt.Sprintf("CopyCatDataDir %q is below a directory named ~, not in the home directory", c.CopyCatDataDir))
		}
	}
	return warnings
}

// literals describes the values that a shell or a template was meant to change. Validate refuses them for a new node.
func (c *Config) literals() (causes []string) {
	check := func(field, value, what string) {
		if what != "" {
			causes = append(causes, fmt.Sprintf("%s %s is taken literally, and contains %s", field, usertext.Quote(value), what))
		}
	}
	check("CopyCatDataDir", c.CopyCatDataDir, usertext.LiteralPath(c.CopyCatDataDir))
	check("DataCenter", c.DataCenter, usertext.Literal(c.DataCenter))
	check("Rack", c.Rack, usertext.Literal(c.Rack))
	check("Hostname", c.Hostname, usertext.Literal(c.Hostname))
	if i := slices.IndexFunc(c.PeersToContact, func(p string) bool { return usertext.LiteralPath(p) != "" }); i >= 0 {
		check("PeersToContact", c.PeersToContact[i], usertext.LiteralPath(c.PeersToContact[i])) // with Bootstrap, it would found a second cluster
	}
	return causes
}

// CheckNewDir refuses a data directory that Validate would refuse for a new node.
func CheckNewDir(dir string) error {
	if literals := (&Config{CopyCatDataDir: dir}).literals(); len(literals) > 0 {
		return fault.Config("%s: write the value itself", literals[0])
	}
	return nil
}

// hasData reports whether the data directory holds a member of a cluster, which must keep running as before.
func (c *Config) hasData() bool {
	dir := cmp.Or(c.CopyCatDataDir, DefaultDataDir)
	return slices.ContainsFunc([]string{dir, setting.ExpandHome(dir)}, func(dir string) bool {
		self, err := datadir.ReadIdentity(vfs.OS{}, filepath.ToSlash(dir))
		return self.ClusterID != "" || err != nil && !errors.Is(err, fs.ErrNotExist) // the start reports that error
	})
}
