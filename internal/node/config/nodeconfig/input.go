package nodeconfig

import (
	"cmp"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode"

	"github.com/copycat-replication/copycat/internal/fault"
	"github.com/copycat-replication/copycat/internal/node/disk/datadir"
	"github.com/copycat-replication/copycat/internal/text/usertext"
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
	if c.VoteMoveTimeout > 0 && c.VoteMoveTimeout < time.Millisecond { // no vote could move
		warn(unitRemedy, fmt.Sprintf("VoteMoveTimeout is %s, so the default of %s is used", c.VoteMoveTimeout, defaultVoteMoveTimeout))
		c.VoteMoveTimeout = defaultVoteMoveTimeout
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

// literalFaults refuses the values that a shell or a template was meant to change.
func (c *Config) literalFaults() (faults []error) {
	check := func(field, value, what, remedy string) {
		if what != "" {
			faults = append(faults, fmt.Errorf("%s %s would be taken literally, and contains %s: %s", field, usertext.Quote(value), what, remedy))
		}
	}
	const write = "write the value itself"
	check("CopyCatDataDir", c.CopyCatDataDir, usertext.LiteralPath(c.CopyCatDataDir),
		"write the path itself; if a directory of that very name holds the node's data, first move it to that path, or the node starts empty")
	check("DataCenter", c.DataCenter, usertext.Literal(c.DataCenter), write)
	check("Rack", c.Rack, usertext.Literal(c.Rack), write)
	check("Hostname", c.Hostname, usertext.Literal(c.Hostname), write)
	if i := slices.IndexFunc(c.PeersToContact, func(p string) bool { return usertext.LiteralPath(p) != "" }); i >= 0 {
		check("PeersToContact", c.PeersToContact[i], usertext.LiteralPath(c.PeersToContact[i]), write) // with Bootstrap, it would found a second cluster
	}
	return faults
}

// CheckNewDir refuses a data directory that Validate would refuse.
func CheckNewDir(dir string) error {
	if faults := (&Config{CopyCatDataDir: dir}).literalFaults(); len(faults) > 0 {
		return fault.Config("%w", faults[0])
	}
	return nil
}
