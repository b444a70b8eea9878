package copycat

import (
	"cmp"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"

	"github.com/copycat-replication/copycat/gossip"
)

// Profile is a named set of time-outs for a kind of network.
type Profile = gossip.Profile

// The profiles.
const (
	// LAN is for nodes with round trips of some milliseconds.
	LAN = gossip.LAN
	// WAN is for nodes in several data centers.
	WAN = gossip.WAN
	// Local is for nodes of one machine: development and tests.
	Local = gossip.Local
)

// Config says how a node works. The zero value of a field means its default,
// but for the ports, where 0 takes a free one. NewCopyCat copies the struct and does
// not change it.
type Config struct {
	// Hostname is the name or address by which other nodes reach this one, without
	// a port; not "0.0.0.0". Default "127.0.0.1", which only nodes of the same
	// machine can reach: with a peer on another one, NewCopyCat refuses it.
	Hostname string
	// BindAddress is the address to listen on. Default: what Hostname
	// resolves to, IPv4 if that is among it. Set it (perhaps to "0.0.0.0") where Hostname is not an
	// address of this machine.
	BindAddress string
	// CopyCatPort is the TCP port for other nodes; GossipPort the UDP and TCP
	// port of gossip. DefaultConfig sets 11983 and 12983. 0 takes a free one
	// (below the range of outgoing connections), which the data directory keeps
	// for restarts; another one if it is taken by then. Status tells which.
	CopyCatPort int
	GossipPort  int
	// AdvertiseCopyCatPort and AdvertiseGossipPort are the ports at Hostname that other nodes use, where
	// NAT or a container runtime forwards them to CopyCatPort and GossipPort. Those must not be 0 then.
	// Default: the ports that the node listens on.
	AdvertiseCopyCatPort int
	AdvertiseGossipPort  int
	// CopyCatDataDir holds everything that must survive: the node's identity,
	// its log, its snapshots. It is made if it does not exist, and belongs to
	// one node: moved to another machine, the node moves; copied, it breaks.
	// "~/" is the home directory. A relative path counts from the working directory at the start. Default
	// "./copy-cat-db/".
	CopyCatDataDir string
	// PeersToContact are gossip addresses (host:port) of other nodes; one that
	// answers is enough. An element may hold several, separated by spaces, commas
	// or semicolons. A scheme is ignored, and a missing port is this node's advertised gossip port (12983 if that is 0). A
	// node without peers (empty elements are none) starts a new cluster, unless its
	// data directory knows one already. That the node itself is among them does no
	// harm, but it is no answer either.
	PeersToContact []string
	// Bootstrap lets a node whose peers do not answer within JoinTimeout start
	// a cluster. Set it on one node only: two that do so at the same time make
	// two clusters, which refuse each other.
	Bootstrap bool
	// JoinTimeout is how long NewCopyCat waits for a peer (and, before that, for
	// Hostname to resolve), and a subscription for the birth of a structure. Default 30 s.
	JoinTimeout time.Duration

	// NodeName is an optional label that Status and node events show beside the NodeID. It need not
	// be unique, and may change between starts. At most 64 bytes of text.
	NodeName string
	// DataCenter and Rack say where the node stands; replicas are spread over
	// data centers first, then over racks. At most 64 bytes of text. DataCenter is compared without
	// case and surrounding white space, Rack exactly. Both may change from one start to the next. Default "default".
	DataCenter string
	Rack       string
	// Capacity is this node's weight when replicas are placed. Default 1.
	Capacity uint32
	// NonVoting makes this node a client: it subscribes and proposes, but never votes, in the
	// catalog either, so it can stop without Leave. Set it on jobs and autoscaled nodes, once
	// all nodes run a version that has it. Such a node cannot start a cluster.
	NonVoting bool
	// DisableBalancing exempts this node, and the groups that it leads, from the moves that even out
	// leaders and voters inside a data center. Set it on all nodes to turn balancing off.
	DisableBalancing bool
	// Profile picks the time-outs of gossip. Default LAN.
	Profile Profile

	// ReplaceAfter is how long a node must be gone, by gossip and by raft,
	// before its replicas are replaced by others elsewhere. Longer than a restart
	// takes. Default one minute.
	// Give all nodes the same: a leader goes by its own.
	ReplaceAfter time.Duration
	// SnapshotBandwidth bounds the bytes of snapshots that this node sends in a
	// second, those that it receives, and, while changes are written, those that
	// it makes, so that they leave room for changes. The consumer that makes a snapshot
	// waits until it is stored: 16 s for 1 GB at the default of 64 MiB, which
	// is half of a link of 1 Gbit/s. At least 256 KiB. Give all nodes the same: a leader
	// goes by its own, and asks a slower maker again while that is still at work.
	SnapshotBandwidth int64

	// A snapshot of a structure is due after that many commits, or that many
	// bytes of them, whichever comes first; if the last one is larger than
	// SnapshotBytes, not before the changes since are half as large, or have 1 GiB.
	// They are stored with a structure when it is created, and do not change then.
	// Defaults 100,000 and 64 MiB.
	SnapshotEntries uint64
	SnapshotBytes   uint64
	// MaxProposalBytes bounds one proposal. Default 8 MiB, at most 32 MiB.
	MaxProposalBytes int
	// WindowBytes bounds the proposals of one subscription that wait for their
	// fate; above it the propose channel blocks. It covers bandwidth times
	// delay: 32 MiB at 100 ms is 320 MB/s. More than 64 MiB helps only on the leader's node:
	// no more is on its way to another one. Default 32 MiB.
	WindowBytes int64
	// MemoryBytes is the node's budget for changes in transit: pending proposals, entries that wait
	// for the disk, a peer or a subscriber, and the log's caches. Under overload, proposing blocks
	// and leaders resend instead. It does not cover the program's own state; docs/operations/memory.md
	// has the details. At least 256 MiB. Default 1 GiB, or 16 times WindowBytes if that is more.
	MemoryBytes int64
	// ProposalTimeout gives up proposals that are not committed after that
	// long: they are voided, so that it becomes known that they never will be,
	// and come back as ErrProposalExpired. What was sent to other nodes comes back
	// only once there is a quorum: before that, nobody can know. On a node with hundreds of
	// busy structures it may be noticed up to 2 s late. Default 0: never.
	ProposalTimeout time.Duration

	// ClusterKey is shared by all nodes of a cluster: 16, 24 or 32 random
	// bytes, or none. It encrypts gossip and has nodes prove to one another that they
	// belong. Without it, whoever reaches the ports can join.
	ClusterKey []byte
	// OtherClusterKeys are accepted as well, from nodes that have one of them as their
	// ClusterKey. So the key can be changed while the cluster runs, with three rolling
	// restarts: see docs/operations/security.md.
	OtherClusterKeys [][]byte
	// TLS, if set, encrypts the traffic between nodes, but not gossip (see
	// ClusterKey). It serves both sides: it needs a certificate, RootCAs to check
	// that of the node connected to (for its Hostname, unless ServerName is set). The node that
	// connects is checked against ClientCAs, or else RootCAs: see SECURITY.md. It is
	// cloned. All nodes of a cluster have it, or none. Certificates are checked when a connection
	// is made, which may be months ago: see docs/operations/security.md for how to renew them. Its callbacks must
	// return when their context ends: Shutdown waits for them.
	TLS *tls.Config

	// Logger takes what an operator should know. Default: nothing is logged.
	// It is called from the goroutines that do the work: a handler that blocks holds the node up, and one that
	// calls the node or a subscription may wait for itself.
	Logger *slog.Logger
}

// DefaultConfig returns the published defaults.
func DefaultConfig() *Config {
	return &Config{
		Hostname:       defaultHostname,
		CopyCatPort:    11983,
		GossipPort:     defaultGossipPort,
		CopyCatDataDir: defaultDataDir,
		DataCenter:     defaultPlace,
		Rack:           defaultPlace,
	}
}

const (
	defaultHostname    = "127.0.0.1"
	defaultDataDir     = "./copy-cat-db/"
	defaultGossipPort  = 12983
	defaultJoinTimeout = 30 * time.Second
	defaultPlace       = "default"
	maxProposalCeiling = 32 << 20
)

// withDefaults returns an independent copy with the defaults filled in.
func (c *Config) withDefaults() *Config {
	d := *c
	setDefault(&d.Hostname, defaultHostname)
	setDefault(&d.CopyCatDataDir, defaultDataDir)
	setDefault(&d.JoinTimeout, defaultJoinTimeout)
	setDefault(&d.DataCenter, defaultPlace)
	setDefault(&d.Rack, defaultPlace)
	setDefault(&d.Capacity, 1)
	setDefault(&d.ReplaceAfter, time.Minute)
	setDefault(&d.SnapshotBandwidth, 64<<20)
	setDefault(&d.SnapshotEntries, 100_000)
	setDefault(&d.SnapshotBytes, 64<<20)
	setDefault(&d.MaxProposalBytes, 8<<20)
	setDefault(&d.WindowBytes, 32<<20)
	if d.Logger == nil {
		d.Logger = slog.New(slog.DiscardHandler)
	}
	d.ClusterKey, d.OtherClusterKeys = slices.Clone(c.ClusterKey), slices.Clone(c.OtherClusterKeys)
	for i, key := range d.OtherClusterKeys {
		d.OtherClusterKeys[i] = slices.Clone(key)
	}
	d.PeersToContact = nil
	for _, p := range c.PeersToContact {
		d.PeersToContact = append(d.PeersToContact, splitPeers(p, cmp.Or(c.AdvertiseGossipPort, c.GossipPort))...)
	}
	return &d
}

func isClusterKey(key []byte) bool { return len(key) == 16 || len(key) == 24 || len(key) == 32 }

func setDefault[T comparable](v *T, to T) {
	var zero T
	if *v == zero {
		*v = to
	}
}

// validate reports every fault at once. Defaults are filled in.
func (c *Config) validate() error {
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
	check(c.JoinTimeout > 0, "JoinTimeout %s is not positive", c.JoinTimeout)
	check(c.ReplaceAfter > 0, "ReplaceAfter %s is not positive", c.ReplaceAfter)
	check(c.SnapshotBandwidth >= minSnapshotBandwidth, "SnapshotBandwidth %d is less than %d bytes a second", c.SnapshotBandwidth, minSnapshotBandwidth)
	check(c.ProposalTimeout >= 0, "ProposalTimeout %s is negative", c.ProposalTimeout)
	check(c.MaxProposalBytes > 0 && c.MaxProposalBytes <= maxProposalCeiling, "MaxProposalBytes %d is not between 1 and %d", c.MaxProposalBytes, maxProposalCeiling)
	check(c.MemoryBytes == 0 || c.MemoryBytes >= minMemoryBytes, "MemoryBytes %d is less than %d", c.MemoryBytes, minMemoryBytes)
	check(c.WindowBytes > 0, "WindowBytes %d is not positive", c.WindowBytes)
	check(len(c.Hostname) <= maxHostname, "Hostname has %d bytes, at most %d", len(c.Hostname), maxHostname)
	ip := net.ParseIP(c.Hostname)
	check(ip != nil || !strings.Contains(c.Hostname, ":"), "Hostname %q is no IP address, and no name: it goes without a port", c.Hostname)
	check(ip == nil || !ip.IsUnspecified(), "Hostname %s is no address that other nodes can reach: it is for BindAddress", c.Hostname)
	check(isPlace(c.DataCenter), "DataCenter %q: %s", c.DataCenter, placeRule)
	check(isPlace(c.Rack), "Rack %q: %s", c.Rack, placeRule)
	check(isPlace(c.NodeName), "NodeName %q: %s", c.NodeName, placeRule)
	check(c.Profile <= Local, "Profile %d is not known", c.Profile)
	check(c.BindAddress == "" || net.ParseIP(c.BindAddress) != nil, "BindAddress %q is not an IP address", c.BindAddress)
	faults = append(faults, tlsFaults(c.TLS)...)
	check(len(c.ClusterKey) == 0 || isClusterKey(c.ClusterKey), "ClusterKey has %d bytes, not 16, 24 or 32", len(c.ClusterKey))
	check(len(c.ClusterKey) > 0 || len(c.OtherClusterKeys) == 0, "OtherClusterKeys are set, and no ClusterKey")
	for i, key := range c.OtherClusterKeys {
		check(isClusterKey(key), "OtherClusterKeys: number %d has %d bytes, not 16, 24 or 32", i+1, len(key))
	}
	for _, p := range c.PeersToContact {
		host, port, err := net.SplitHostPort(p)
		n, perr := strconv.Atoi(port)
		check(err == nil && perr == nil && host != "" && n > 0 && validPort(n), "PeersToContact: %q is not host:port", p)
	}
	if len(faults) == 0 {
		return nil
	}
	return fmt.Errorf("%w: %w", ErrConfig, errors.Join(faults...))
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
