package nodeconfig

import (
	"errors"
	"flag"
	"fmt"
	"io"
	"log/slog"
	"os"
	"slices"
	"strings"

	"github.com/copycat-replication/copycat/gossip"
	"github.com/copycat-replication/copycat/internal/fault"
	"github.com/copycat-replication/copycat/internal/node/config/setting"
	"github.com/copycat-replication/copycat/internal/text/usertext"
	"github.com/copycat-replication/copycat/security"
)

// RegisterFlags implements copycat.Config.RegisterFlags.
func (c *Config) RegisterFlags(fs *flag.FlagSet) (apply func() error) {
	parsed := &flagValues{Config: *c}
	set := setting.Register(fs, Prefix, withSynonyms(parsed.settings()))
	return func() error {
		*parsed = flagValues{Config: *c}
		err := set.AdoptAttached().Apply(os.LookupEnv)
		if err := errors.Join(err, parsed.loadTLS()); err != nil {
			return fmt.Errorf("%w: %w", fault.ErrConfig, err)
		}
		parsed.recordOrigin()
		if parsed.log.given {
			parsed.Logger = parsed.log.logger(fs.Output())
		}
		parsed.UnknownVariables = unknownVariables(fs)
		*c = parsed.Config
		return nil
	}
}

// RegisterCredentials defines only the flags for TLS and the cluster key. load sets only those two fields.
func RegisterCredentials(fs *flag.FlagSet) (load func() (*Config, error)) {
	v := new(flagValues)
	set := setting.Register(fs, Prefix, slices.DeleteFunc(v.settings(), func(s setting.Setting) bool {
		return s.Name != "cluster-key" && !strings.HasPrefix(s.Name, "tls-")
	}))
	return func() (*Config, error) {
		err := set.Apply(func(name string) (string, bool) { // a node's file has keys that fs lacks
			text, set := os.LookupEnv(name)
			return text, set && name != Prefix+"CONFIG"
		})
		if err == nil {
			err = v.loadTLS()
		}
		return &v.Config, err
	}
}

// flagValues is a Config with the parts of those fields that several flags make up.
type flagValues struct {
	Config
	files security.Files
	log   logFlags
}

func (v *flagValues) settings() []setting.Setting {
	return []setting.Setting{
		setting.String("host", &v.Hostname, "`name` or address at which other nodes reach this one"),
		setting.String("bind", &v.BindAddress, "IP `address` to listen on (default: that of -host)"),
		setting.Port("port", &v.CopyCatPort, "TCP `port` for replication; 0 picks a free one and keeps it"),
		setting.Port("gossip-port", &v.GossipPort, "UDP and TCP `port` for gossip; 0 picks a free one and keeps it"),
		setting.Port("advertise-port", &v.AdvertiseCopyCatPort, "`port` on -host that is forwarded to -port"),
		setting.Port("advertise-gossip-port", &v.AdvertiseGossipPort, "`port` on -host that is forwarded to -gossip-port"),
		setting.Bool("single-port", &v.SinglePort, "gossip on -port too, without UDP; -peers then name that port, and -host may lead to a proxy"),
		setting.String("dir", &v.CopyCatDataDir, "data `directory`"),
		{Name: "peers", List: true, Default: strings.Join(v.PeersToContact, ","), Parse: v.parsePeers,
			Usage: "gossip `addresses` of all voting nodes, separated by commas or spaces; without any, a new node on loopback creates a cluster, and any other needs -bootstrap"},
		setting.Bool("bootstrap", &v.Bootstrap, "create a cluster if no peer answers; set it on one node only"),
		setting.Number("bootstrap-expect", &v.BootstrapExpect, "`number` of voting nodes in -peers that found a cluster together; set it on all nodes"),
		setting.Duration("join-timeout", &v.JoinTimeout, "`time` to wait for a peer at startup, and for the creation of a structure (default 30s)"),
		setting.Duration("await-other-site", &v.AwaitOtherSite, "`time` after which a restarted node votes without knowing whether the other data center has taken over; 0 means never"),
		setting.String("name", &v.NodeName, "`name` of this node, for status and events, and to recognize its replacement"),
		setting.String("dc", &v.DataCenter, "`name` of this node's data center"),
		setting.String("rack", &v.Rack, "`name` of this node's rack"),
		setting.Number("capacity", &v.Capacity, "this node's `weight` in placement"),
		setting.Bool("non-voting", &v.NonVoting, "subscribe and propose, but never vote"),
		setting.Bool("disable-balancing", &v.DisableBalancing, "exempt this node from evening out leaders and voters"),
		{Name: "profile", Default: strings.ToLower(v.Profile.String()), Parse: v.parseProfile, Usage: "`network` that gossip timeouts are set for: lan, wan or local"},
		setting.Duration("replace-after", &v.ReplaceAfter, "`time` after which an absent node's replicas are replaced (default 1m)"),
		setting.Duration("vote-move-timeout", &v.VoteMoveTimeout, "`time` that a shutdown waits for votes to move, where it would take a quorum away; -1s moves none (default 17s)"),
		setting.Bandwidth("snapshot-bandwidth", &v.SnapshotBandwidth, "limit for snapshots as a `size` per second, such as 64MiB"),
		setting.Number("snapshot-entries", &v.SnapshotEntries, "`number` of changes after which a snapshot is due, for structures created here"),
		setting.Size("snapshot-bytes", &v.SnapshotBytes, "`size` of changes after which a snapshot is due, for structures created here"),
		setting.Size("max-proposal-bytes", &v.MaxProposalBytes, "`size` of the largest change"),
		setting.Size("window-bytes", &v.WindowBytes, "`size` of pending proposals per subscription"),
		setting.Size("memory-bytes", &v.MemoryBytes, "`size` of the budget for changes in transit (default 1GiB)"),
		setting.Duration("proposal-timeout", &v.ProposalTimeout, "`time` after which uncommitted proposals are canceled; 0 disables it"),
		{Name: "cluster-key", Secret: true, File: &v.files.ClusterKey, Parse: v.parseKey, Usage: "shared `key` in hex or base64"},
		{Name: "other-cluster-keys", Secret: true, List: true, File: &v.files.OtherClusterKeys, Parse: v.parseOtherKeys, Usage: "further accepted `keys`, separated by commas or white space"},
		setting.Bool("insecure", &v.Insecure, "start without a cluster key, so that anyone who reaches the ports can read and change all data"),
		setting.Path("tls-dir", &v.files.TLSDir, "`directory` with tls.crt, tls.key and ca.crt, for mutual TLS"),
		setting.Path("tls-cert", &v.files.TLSCert, "PEM `file` with this node's certificate"),
		setting.Path("tls-key", &v.files.TLSKey, "PEM `file` with this node's private key"),
		setting.Path("tls-ca", &v.files.TLSCA, "PEM `file` with the cluster's CA certificates"),
		{Name: "security-mode", Default: string(v.SecurityMode), Parse: v.parseMode,
			Usage: "`mode` for switching the key or TLS on without a stop: accept, then prefer, then strict (the default)"},
		{Name: "log", Parse: v.log.parseLevel, Usage: "log `level`: debug, info, warn or error"},
		{Name: "log-format", Parse: v.log.parseFormat, Usage: "log `format`: text or json"},
	}
}

func (v *flagValues) parsePeers(text string) error {
	v.PeersToContact = strings.Fields(text) // NewCopyCat splits at the other separators
	return nil
}

func (v *flagValues) parseProfile(text string) error {
	for _, p := range []gossip.Profile{gossip.LAN, gossip.WAN, gossip.Local} {
		if strings.EqualFold(strings.TrimSpace(text), p.String()) {
			v.Profile = p
			return nil
		}
	}
	return fmt.Errorf("%s is none of lan, wan, local", usertext.Quote(text))
}

func (v *flagValues) parseMode(text string) error {
	v.SecurityMode = security.Mode(strings.ToLower(strings.TrimSpace(text)))
	return v.SecurityMode.Check()
}

func (v *flagValues) parseKey(text string) (err error) {
	v.ClusterKey, err = DecodeClusterKey(text)
	return err
}

func (v *flagValues) parseOtherKeys(text string) (err error) {
	v.OtherClusterKeys, _, err = DecodeClusterKeys(text)
	return err
}

type logFlags struct {
	given, json bool
	level       slog.Level
}

func (l *logFlags) parseLevel(text string) error {
	if l.level.UnmarshalText([]byte(strings.TrimSpace(text))) != nil {
		return fmt.Errorf("%s is none of debug, info, warn, error", usertext.Quote(text))
	}
	l.given = true
	return nil
}

func (l *logFlags) parseFormat(text string) error {
	format := strings.ToLower(strings.TrimSpace(text))
	if format != "text" && format != "json" {
		return fmt.Errorf("%s is neither text nor json", usertext.Quote(text))
	}
	l.given, l.json = true, format == "json"
	return nil
}

func (l *logFlags) logger(w io.Writer) *slog.Logger {
	options := &slog.HandlerOptions{Level: l.level}
	if l.json {
		return slog.New(slog.NewJSONHandler(w, options))
	}
	return slog.New(slog.NewTextHandler(w, options))
}
