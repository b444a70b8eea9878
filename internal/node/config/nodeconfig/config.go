// Package nodeconfig reads a node's configuration from flags, fills in its defaults and validates it.
package nodeconfig

import (
	"cmp"
	"context"
	"crypto/tls"
	"fmt"
	"log/slog"
	"math"
	"net"
	"runtime/debug"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"

	"github.com/copycat-replication/copycat/gossip"
	"github.com/copycat-replication/copycat/internal/fault"
	"github.com/copycat-replication/copycat/internal/text/usertext"
	"github.com/copycat-replication/copycat/security"
)

// Config has the fields of copycat.Config, which documents them and converts to it.
type Config struct {
	Hostname             string
	BindAddress          string
	CopyCatPort          int
	GossipPort           int
	AdvertiseCopyCatPort int
	AdvertiseGossipPort  int
	SinglePort           bool
	Listener             net.Listener
	Dial                 func(ctx context.Context, network, address string) (net.Conn, error)
	CopyCatDataDir       string
	PeersToContact       []string
	Bootstrap            bool
	BootstrapExpect      int
	JoinTimeout          time.Duration
	AwaitOtherSite       time.Duration
	NodeName             string
	DataCenter           string
	Rack                 string
	Capacity             uint32
	NonVoting            bool
	DisableBalancing     bool
	Profile              gossip.Profile
	ReplaceAfter         time.Duration
	VoteMoveTimeout      time.Duration
	SnapshotBandwidth    int64
	SnapshotEntries      uint64
	SnapshotBytes        uint64
	MaxProposalBytes     int
	WindowBytes          int64
	MemoryBytes          int64
	ProposalTimeout      time.Duration
	ClusterKey           []byte
	OtherClusterKeys     [][]byte
	Insecure             bool
	TLS                  *tls.Config
	SecurityMode         security.Mode
	CredentialOrigin     *security.Origin
	Logger               *slog.Logger
	UnknownVariables     map[string]string
}

// Defaults and bounds.
const (
	DefaultHostname        = "127.0.0.1"
	DefaultDataDir         = "./copy-cat-db/"
	DefaultPort            = 11983
	DefaultGossipPort      = 12983
	defaultJoinTimeout     = 30 * time.Second
	defaultVoteMoveTimeout = 17 * time.Second
	DefaultPlace           = "default"
	MaxProposalCeiling     = 32 << 20
)

// WithDefaults returns an independent copy with the defaults filled in.
func (c *Config) WithDefaults() *Config {
	d := *c
	d.Hostname = cmp.Or(d.Hostname, DefaultHostname)
	d.CopyCatDataDir = cmp.Or(d.CopyCatDataDir, DefaultDataDir)
	d.JoinTimeout = cmp.Or(d.JoinTimeout, defaultJoinTimeout)
	d.DataCenter = cmp.Or(d.DataCenter, DefaultPlace)
	d.Rack = cmp.Or(d.Rack, DefaultPlace)
	d.Capacity = cmp.Or(d.Capacity, 1)
	d.ReplaceAfter = cmp.Or(d.ReplaceAfter, time.Minute)
	d.VoteMoveTimeout = cmp.Or(d.VoteMoveTimeout, defaultVoteMoveTimeout)
	d.SnapshotBandwidth = cmp.Or(d.SnapshotBandwidth, 64<<20)
	d.SnapshotEntries = cmp.Or(d.SnapshotEntries, 100_000)
	d.SnapshotBytes = cmp.Or(d.SnapshotBytes, 64<<20)
	d.MaxProposalBytes = cmp.Or(d.MaxProposalBytes, 8<<20)
	d.WindowBytes = cmp.Or(d.WindowBytes, 32<<20)
	d.Logger = cmp.Or(d.Logger, slog.New(slog.DiscardHandler))
	d.ClusterKey, d.OtherClusterKeys = slices.Clone(c.ClusterKey), slices.Clone(c.OtherClusterKeys)
	for i, key := range d.OtherClusterKeys {
		d.OtherClusterKeys[i] = slices.Clone(key)
	}
	gossipPort := cmp.Or(c.AdvertiseGossipPort, c.GossipPort)
	if d.SinglePort = c.SinglePort || c.Listener != nil || c.Dial != nil; d.SinglePort {
		d.GossipPort, d.AdvertiseGossipPort = 0, 0
		if c.Listener != nil {
			d.CopyCatPort = cmp.Or(portOf(c.Listener), c.CopyCatPort, DefaultPort)
		}
		gossipPort = cmp.Or(d.AdvertiseCopyCatPort, d.CopyCatPort, DefaultPort)
	}
	d.PeersToContact = nil
	for _, p := range c.PeersToContact {
		d.PeersToContact = append(d.PeersToContact, splitPeers(p, gossipPort)...)
	}
	return &d
}

// portOf returns 0 unless a listener's address reads host:port. The address may be of the program's own type.
func portOf(l net.Listener) int {
	_, text, _ := net.SplitHostPort(fmt.Sprint(l.Addr()))
	port, _ := strconv.Atoi(text)
	return port
}

func isClusterKey(key []byte) bool { return len(key) == 16 || len(key) == 24 || len(key) == 32 }

// Validate reports every fault at once. Defaults are filled in.
func (c *Config) Validate() error {
	var faults []error
	check := func(ok bool, format string, args ...any) {
		if !ok {
			faults = append(faults, fmt.Errorf(format, args...))
		}
	}
	check(validPort(c.CopyCatPort), "CopyCatPort %d is not a port", c.CopyCatPort)
	check(validPort(c.GossipPort), "GossipPort %d is not a port", c.GossipPort)
	check(c.CopyCatPort == 0 || c.CopyCatPort != c.GossipPort, "CopyCatPort and GossipPort are both %d", c.CopyCatPort)
	check(validPort(c.AdvertiseCopyCatPort), "AdvertiseCopyCatPort %d is not a port", c.AdvertiseCopyCatPort)
	check(validPort(c.AdvertiseGossipPort), "AdvertiseGossipPort %d is not a port", c.AdvertiseGossipPort)
	check(c.AdvertiseCopyCatPort == 0 || c.CopyCatPort != 0, "AdvertiseCopyCatPort needs a fixed CopyCatPort to be forwarded to")
	check(c.AdvertiseGossipPort == 0 || c.GossipPort != 0, "AdvertiseGossipPort needs a fixed GossipPort to be forwarded to")
	if c.AdvertiseCopyCatPort != 0 || c.AdvertiseGossipPort != 0 {
		port := cmp.Or(c.AdvertiseCopyCatPort, c.CopyCatPort)
		check(port != cmp.Or(c.AdvertiseGossipPort, c.GossipPort), "both advertised ports are %d", port)
	}
	check(!c.NonVoting || !c.Bootstrap, "NonVoting and Bootstrap are both set: the node that starts a cluster has to vote")
	check(c.BootstrapExpect >= 0 && c.BootstrapExpect <= maxFounders, "BootstrapExpect %d is not between 0 and %d", c.BootstrapExpect, maxFounders)
	check(c.BootstrapExpect == 0 || !c.Bootstrap, "Bootstrap and BootstrapExpect are both set: remove Bootstrap")
	check(c.BootstrapExpect < 2 || len(c.PeersToContact) > 0, "BootstrapExpect is %d, and PeersToContact is empty: list all the nodes", c.BootstrapExpect)
	check(c.JoinTimeout > 0, "JoinTimeout %s is not positive", c.JoinTimeout)
	check(c.AwaitOtherSite >= 0, "AwaitOtherSite %s is negative", c.AwaitOtherSite)
	check(c.ReplaceAfter > 0, "ReplaceAfter %s is not positive", c.ReplaceAfter)
	check(c.SnapshotBandwidth >= minSnapshotBandwidth, "SnapshotBandwidth %d is less than %d bytes a second", c.SnapshotBandwidth, minSnapshotBandwidth)
	check(c.ProposalTimeout >= 0, "ProposalTimeout %s is negative", c.ProposalTimeout)
	check(c.MaxProposalBytes > 0 && c.MaxProposalBytes <= MaxProposalCeiling, "MaxProposalBytes %d is not between 1 and %d", c.MaxProposalBytes, MaxProposalCeiling)
	check(c.MemoryBytes == 0 || c.MemoryBytes >= minMemoryBytes, "MemoryBytes %d is less than %d", c.MemoryBytes, minMemoryBytes)
	check(c.WindowBytes > 0, "WindowBytes %d is not positive", c.WindowBytes)
	check(len(c.Hostname) <= maxHostname, "Hostname has %d bytes, at most %d", len(c.Hostname), maxHostname)
	ip := net.ParseIP(c.Hostname)
	check(ip != nil || !strings.Contains(c.Hostname, ":"), "Hostname %.64q is no IP address, and no name: it goes without a port", c.Hostname)
	check(ip == nil || !ip.IsUnspecified(), "Hostname %s is no address that other nodes can reach: it is for BindAddress", c.Hostname)
	check(isPlace(c.DataCenter), "DataCenter %.64q: %s", c.DataCenter, placeRule)
	check(isPlace(c.Rack), "Rack %.64q: %s", c.Rack, placeRule)
	check(isPlace(c.NodeName), "NodeName %.64q: %s", c.NodeName, placeRule)
	check(c.Profile <= gossip.Local, "Profile %d is not known", c.Profile)
	check(c.BindAddress == "" || net.ParseIP(c.BindAddress) != nil, "BindAddress %.64q is not an IP address", c.BindAddress)
	faults = slices.Concat(faults, tlsFaults(c.TLS), c.modeFaults())
	check(len(c.ClusterKey) == 0 || isClusterKey(c.ClusterKey), "ClusterKey %s", sizeFault(c.ClusterKey))
	check(!c.SinglePort || c.TLS == nil || len(c.ClusterKey) > 0,
		"SinglePort with TLS needs a ClusterKey: certificates do not protect gossip, so anyone who reaches the port could join")
	check(len(c.ClusterKey) > 0 || len(c.OtherClusterKeys) == 0, "OtherClusterKeys are set, and no ClusterKey")
	for i, key := range c.OtherClusterKeys {
		check(isClusterKey(key), "OtherClusterKeys: number %d %s", i+1, sizeFault(key))
	}
	for _, p := range c.PeersToContact {
		host, port, err := net.SplitHostPort(p)
		n, perr := strconv.Atoi(port)
		check(err == nil && perr == nil && host != "" && n > 0 && validPort(n), "PeersToContact: %.64q is not host:port", p)
	}
	faults = append(faults, c.literalFaults()...)
	if len(faults) == 0 {
		return nil
	}
	return fmt.Errorf("%w: %w", fault.ErrConfig, usertext.Join(faults...))
}

// Bounds of what gossip tells of a node.
const (
	maxHostname = 253 // the longest DNS name
	maxPlace    = 64
	placeRule   = "must be text of at most 64 bytes, without control characters"
)

// isPlace reports whether a name can stand for a data center or a rack. A line
// feed that came along from a file would make two data centers of one.
func isPlace(name string) bool {
	return len(name) <= maxPlace && utf8.ValidString(name) && !strings.ContainsFunc(name, unicode.IsControl)
}

func validPort(p int) bool { return p >= 0 && p <= 65535 }

// minSnapshotBandwidth gives each of the 64 streams that a node serves a piece every 8 s. After 15 s
// without one, its reader would give up.
const minSnapshotBandwidth = 256 << 10

// Below the minimum, the WAL's write buffers and the cold store would not fit into the remainder.
const minMemoryBytes, defaultMemoryBytes = 256 << 20, 1 << 30

// MemoryShares divides Config.MemoryBytes. The remainder covers encoded copies of pending proposals,
// fetched entries (as many as the cache holds), write buffers and the cold store.
type MemoryShares struct {
	Pending, Unsent, Undelivered, Cache int64
	Unwritten                           int64 // the engine admits up to four times as much
}

// leastMemoryBudget applies however low the process's memory limit is.
const leastMemoryBudget = 16 << 20

// MemoryShares divides the memory budget. The budget is at most half of the process's limit (GOMEMLIMIT), since
// the other half is needed for the program's state, the node's fixed costs and garbage.
func (c *Config) MemoryShares() MemoryShares {
	total := cmp.Or(c.MemoryBytes, max(defaultMemoryBytes, 16*min(c.WindowBytes, math.MaxInt64/16)))
	total = min(total, max(debug.SetMemoryLimit(-1)/2, leastMemoryBudget)) // a negative argument only reads the limit
	return MemoryShares{
		Pending: total / 8, Unsent: total / 8, Undelivered: total / 8,
		Cache: min(total/16, 32<<20), Unwritten: total / 16,
	}
}

// maxFounders bounds BootstrapExpect: each of the nodes polls all the others.
const maxFounders = 256
