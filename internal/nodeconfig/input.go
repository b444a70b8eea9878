package nodeconfig

import (
	"cmp"
	"encoding/base64"
	"encoding/hex"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"
	"unicode"

	"github.com/copycat-replication/copycat/internal/datadir"
	"github.com/copycat-replication/copycat/internal/fault"
)

// DecodeClusterKey implements copycat.ParseClusterKey.
func DecodeClusterKey(text string) ([]byte, error) {
	text = strings.TrimSpace(strings.TrimPrefix(text, "\ufeff"))
	key, err := hex.DecodeString(text)
	if err != nil {
		key, err = base64.RawStdEncoding.DecodeString(strings.NewReplacer("-", "+", "_", "/").Replace(strings.TrimRight(text, "=")))
	}
	switch {
	case err != nil:
		return nil, errors.New("the cluster key is neither hex nor base64")
	case !isClusterKey(key):
		return nil, fmt.Errorf("the cluster key has %d bytes, not 16, 24 or 32", len(key))
	}
	return key, nil
}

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
		warn("check where the key is read from, or set ClusterKey to nil", "ClusterKey is empty, so gossip is not encrypted and any node can join")
	}
	if p, _ := c.SecurityMode.Resolve(c.Credentials(), ""); c.SecurityMode.Posture().AcceptsPlain() && !p.AcceptsPlain() {
		warn("set the ClusterKey or TLS, or clear SecurityMode", fmt.Sprintf("SecurityMode %q has no ClusterKey or TLS to apply to", c.SecurityMode))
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
