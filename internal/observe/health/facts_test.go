package health

import (
	"crypto/ed25519"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/copycat-replication/copycat/gossip"
	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/catalog"
	"github.com/copycat-replication/copycat/internal/fault"
	"github.com/copycat-replication/copycat/internal/node/cluster/sites"
	"github.com/copycat-replication/copycat/internal/node/config/nodeconfig"
	"github.com/copycat-replication/copycat/internal/node/creds/certs"
	"github.com/copycat-replication/copycat/internal/node/disk/datadir"
	"github.com/copycat-replication/copycat/internal/placement"
	"github.com/copycat-replication/copycat/internal/transport"
	"github.com/copycat-replication/copycat/raftgroup"
	"github.com/copycat-replication/copycat/raftgroup/api"
	"github.com/copycat-replication/copycat/security"
	"github.com/copycat-replication/copycat/wal"
)

// certified returns the facts of a node named "a" whose certificate expires at end.
func certified(t *testing.T, now, end time.Time, name string) Facts {
	t.Helper()
	public, private, err := ed25519.GenerateKey(nil)
	if err != nil {
		t.Fatal(err)
	}
	template := &x509.Certificate{NotAfter: end, DNSNames: []string{name}}
	der, err := x509.CreateCertificate(rand.Reader, template, template, public, private)
	if err != nil {
		t.Fatal(err)
	}
	config := &tls.Config{Certificates: []tls.Certificate{{Certificate: [][]byte{der}}}}
	own, _ := certs.Static(config)
	return Facts{Now: now, Certificates: *own, Config: nodeconfig.Config{Hostname: "a", TLS: config, ClusterKey: make([]byte, 16)}}
}

func TestConditionsOfFacts(t *testing.T) {
	t.Parallel()
	var (
		now, broken = time.Unix(1e9, 0), errors.New("broken")
		self, a, b  = id.Node{1}, id.Node{2}, id.Node{3}
		group       = id.Group{Structure: id.Structure{7}}
		peers       = []gossip.Node{{ID: a, Alive: true}, {ID: b, Alive: true}}
		onlyB       = map[id.Node]ProbeResult{a: {Err: broken}, b: {Reached: true}}
		joining     = map[id.Structure]bool{group.Structure: true}
		stuck       = map[id.Structure]error{group.Structure: broken}
		outvoted    = &api.DivergenceError{Outvoted: []string{self.String()}}
		needed      = map[string][]id.Structure{"oslo": {group.Structure}}
		misdialed   = transport.Conflict{Kind: transport.OtherNode, Err: broken, First: now, Last: now.Add(misdialGrace)}
	)
	type (
		status    = api.GroupStatus
		obstacles = api.SubscriptionObstacles
	)
	replica := func(g status) Facts { return Facts{Self: self, Groups: []*status{&g}} }
	for name, c := range map[string]struct {
		facts Facts
		want  string // severities and kinds
		cause error  // of the first
	}{
		"nothing": {Facts{}, "[]", nil},

		"a site is needed until another returns": {Facts{Sites: sites.Risk{Stops: needed}}, "[warning site_dependency]", fault.ErrUnderReplicated},
		"a site is needed, and need not be":      {Facts{Sites: sites.Risk{Stops: needed, Avoidable: true}}, "[critical site_dependency]", fault.ErrUnderReplicated},

		"failed log":         {Facts{LogHealth: wal.ErrFailed, LogWait: time.Minute}, "[critical storage_failed]", wal.ErrFailed},
		"full disk":          {Facts{LogHealth: wal.ErrDiskFull}, "[critical disk_full]", wal.ErrDiskFull},
		"slow write":         {Facts{LogWait: stalledAfter - 1}, "[]", nil},
		"hung write":         {Facts{LogWait: stalledAfter}, "[critical log_stalled]", datadir.ErrUnusable},
		"slow disk":          {Facts{Syncs: SyncTimes{slowSync, time.Millisecond}}, "[warning disk_slow]", datadir.ErrUnusable},
		"slow disks":         {Facts{Syncs: SyncTimes{time.Second, time.Second / 5}}, "[]", nil},
		"slow disk, alone":   {Facts{Syncs: SyncTimes{Own: time.Second}}, "[warning disk_slow]", datadir.ErrUnusable},
		"missing segment":    {Facts{LogLoss: broken}, "[warning log_lost]", broken},
		"unreadable entries": {Facts{LogFaults: wal.Faults{LostEntries: 1}}, "[warning log_lost]", datadir.ErrUnusable},
		"cold store":         {Facts{LogFaults: wal.Faults{Cold: broken}}, "[warning cold_store_failed]", broken},

		"two suspect settings": {Facts{ConfigWarnings: []nodeconfig.Warning{{Cause: fault.ErrConfig}, {Cause: broken}}}, "[warning suspect_config]", broken},
		"two spellings":        {Facts{Nodes: []gossip.Node{{DataCenter: "Oslo", Alive: true}, {DataCenter: "oslo", Alive: true}}}, "[warning data_center_spelling]", fault.ErrConfig},
		"a dead node's":        {Facts{Nodes: []gossip.Node{{DataCenter: "Oslo"}, {DataCenter: "oslo", Alive: true}}}, "[]", nil},
		"skew":                 {Facts{Skew: -time.Minute}, "[warning clock_skew]", fault.ErrClockSkew},
		"clock step":           {Facts{Skew: time.Hour, ClockStep: time.Hour}, "[warning clock_skew]", fault.ErrClockSkew},
		"sound certificate":    {certified(t, now, now.AddDate(1, 0, 0), "a"), "[]", nil},
		"expired certificate":  {certified(t, now, now.Add(-time.Second), "a"), "[critical certificate_invalid]", fault.ErrConfig},
		"another's name":       {certified(t, now, now.AddDate(1, 0, 0), "b"), "[warning certificate_unsuitable]", fault.ErrConfig},
		"half-written file":    {Facts{ReloadFault: broken}, "[warning credentials_not_reloaded]", fault.ErrConfig},
		"optional key":         {Facts{Nodes: []gossip.Node{{Alive: true, Security: security.Posture{Key: security.Preferring}}}}, "[warning plain_traffic]", fault.ErrConfig},
		"anyone may connect":   {Facts{Config: nodeconfig.Config{TLS: &tls.Config{}}}, "[warning unauthenticated]", fault.ErrConfig},

		"relayed peer":        {Facts{Relayed: []transport.Relayed{{Peer: a, Via: b}}}, "[warning link_down]", fault.ErrUnreachable},
		"degraded link":       {Facts{Peers: peers, Probes: map[id.Node]ProbeResult{a: {Reached: true}}, Degraded: []transport.Degraded{{Peer: a, Cause: broken}}, Relayed: []transport.Relayed{{Peer: a}}}, "[warning link_degraded]", broken},
		"link to a dead node": {Facts{Degraded: []transport.Degraded{{Peer: a, Cause: broken}}}, "[]", nil},
		"lost packets":        {Facts{UDPFaults: []gossip.UDPFault{{Node: a}}}, "[warning udp_blocked]", fault.ErrUnreachable},
		"unreachable peer":    {Facts{Peers: peers, Probes: onlyB}, "[warning peer_unreachable]", broken},
		"unreachable leader":  {Facts{Peers: peers, Probes: onlyB, Groups: []*status{{LeaderNode: a}}}, "[critical peer_unreachable]", fault.ErrUnreachable},
		"stopped peers": {Facts{Peers: peers, Nodes: append(peers, gossip.Node{ID: self, Alive: true}), Probes: map[id.Node]ProbeResult{a: {Err: ErrSilent}, b: {Err: ErrSilent}},
			Groups: []*status{{Voters: map[id.Replica]id.Node{1: self, 2: a}}}}, "[critical voter_down]", fault.ErrUnderReplicated},
		"no handshake":    {Facts{Peers: peers}, "[critical isolated]", fault.ErrUnreachable},
		"unprobed pod":    {Facts{Config: nodeconfig.Config{NonVoting: true}, Peers: []gossip.Node{{ID: a, Alive: true, NonVoting: true}}}, "[]", nil},
		"dead voter":      {replica(status{Voters: map[id.Replica]id.Node{1: a}}), "[critical voter_down]", fault.ErrUnderReplicated},
		"withdrawn copy":  {Facts{GossipConflicts: []gossip.Conflict{{Kind: gossip.Withdrawn, Err: broken}}}, "[critical duplicate_node]", broken},
		"refused copy":    {Facts{TransportConflicts: []transport.Conflict{{Kind: transport.DuplicateSelf, Err: broken}}}, "[critical duplicate_node]", gossip.ErrDuplicateNode},
		"foreign peer":    {Facts{GossipConflicts: []gossip.Conflict{{Kind: gossip.ForeignPeer, Err: broken}}}, "[warning wrong_cluster]", broken},
		"brief misdial":   {Facts{TransportConflicts: []transport.Conflict{{Kind: transport.OtherNode, Err: broken}}}, "[]", nil},
		"lasting misdial": {Facts{TransportConflicts: []transport.Conflict{misdialed}}, "[warning wrong_node]", fault.ErrUnreachable},

		"no catalog":       {Facts{NoCatalog: true}, "[critical no_catalog]", catalog.ErrCatalogUnavailable},
		"two incarnations": {Facts{Duplicates: map[id.Group]id.Incarnation{group: {Birth: 2}}}, "[critical duplicate_structure]", api.ErrOtherLife},
		"unknown pin":      {replica(status{IsLeader: true, Options: api.Options{PinnedDataCenters: []string{"x"}}}), "[warning unknown_data_center]", catalog.ErrNoNodes},
		"spare nodes":      {Facts{Groups: []*status{{IsLeader: true, Options: api.Options{Voters: 3}}}, Voters: make([]placement.Node, 3)}, "[warning growth_blocked]", fault.ErrUnderReplicated},

		"stopped replica":     {replica(status{Failed: true}), "[critical replica_stopped]", api.ErrGroupFailed},
		"stopped by the disk": {replica(status{Failed: true, LastError: wal.ErrFailed}), "[]", nil},
		"no leader":           {replica(status{QuorumLost: true}), "[critical no_quorum]", fault.ErrNoQuorum},
		"deleted":             {replica(status{QuorumLost: true, Deleted: true, Divergence: outvoted}), "[]", nil},
		"unusable snapshot":   {replica(status{Role: api.RoleAwaitingSnapshot}), "[critical awaiting_snapshot]", fault.ErrNoReplica},
		"lost snapshot":       {replica(status{SnapshotError: api.ErrSnapshotLost}), "[critical snapshot_lost]", datadir.ErrUnusable},
		"failed fetch":        {replica(status{SnapshotError: broken}), "[warning snapshot_not_fetched]", broken},
		"outvoted here":       {replica(status{Divergence: outvoted}), "[critical diverged]", api.ErrDiverged},
		"outvoted elsewhere":  {Facts{Self: a, Groups: []*status{{Divergence: outvoted}}}, "[warning diverged]", api.ErrDiverged},

		"disputed history":  {Facts{Conflicts: []api.Conflict{{Err: broken, Disputed: true}}}, "[critical history_conflict]", broken},
		"decided history":   {Facts{Conflicts: []api.Conflict{{Err: broken}}}, "[warning history_conflict]", broken},
		"quarantined twice": {Facts{Quarantined: []api.Quarantine{{Group: group}, {Group: group}}}, "[warning replica_quarantined]", api.ErrHistoryConflict},
		"being replaced":    {Facts{Aside: []raftgroup.Aside{{Group: group}}, Joining: joining}, "[critical replica_corrupt]", wal.ErrDamage},
		"superseded":        {Facts{Superseded: []id.Group{group}, Joining: joining}, "[warning replica_superseded]", api.ErrRebuilt},

		"no replica":       {Facts{Obstacles: obstacles{NoReplica: stuck}}, "[critical no_replica]", fault.ErrNoReplica},
		"first download":   {Facts{Obstacles: obstacles{NoReplica: stuck, Downloading: joining}}, "[warning no_replica]", fault.ErrNoReplica},
		"failed database":  {Facts{FailedDatabases: stuck}, "[critical database_failed]", broken},
		"no session":       {Facts{Obstacles: obstacles{NoSession: stuck}}, "[critical no_session]", broken},
		"panicked machine": {Facts{Obstacles: obstacles{Failed: stuck}}, "[critical state_machine_failed]", broken},
		"failed provider":  {Facts{Obstacles: obstacles{Provider: stuck}}, "[warning provider_failed]", broken},
		"no initial state": {Facts{Obstacles: obstacles{Provider: stuck, NoBase: stuck}}, "[critical provider_failed]", broken},
		"slow consumer":    {Facts{Obstacles: obstacles{Slow: stuck}}, "[warning slow_consumer]", broken},
		"reloading":        {Facts{Obstacles: obstacles{Reloading: stuck}}, "[critical snapshot_loop]", broken},

		"short read delay": {
			Facts{Obstacles: obstacles{ShortDelay: map[id.Structure]api.ShortDelay{{1}: {Enough: time.Second}}}},
			"[warning read_delay_too_short]", fault.ErrReadDelayTooShort,
		},
	} {
		found := c.facts.Conditions()
		var got []string
		for _, one := range found {
			got = append(got, string(one.Severity), string(one.Kind))
		}
		if fmt.Sprint(got) != c.want || len(found) > 0 && !errors.Is(found[0].Cause, c.cause) {
			t.Errorf("%s: got %+v, want %s caused by %v", name, found, c.want, c.cause)
		}
		if again := c.facts.Conditions(); !slices.Equal(Wire(again), Wire(found)) {
			t.Errorf("%s: the same facts then give %+v", name, again)
		}
	}
}

func TestDisputedSnapshotWarnsAgainstARestart(t *testing.T) {
	for _, disputed := range []bool{false, true} {
		f := Facts{Groups: []*api.GroupStatus{{Divergence: &api.DivergenceError{SnapshotDisputed: disputed}}}}
		if found := f.divergenceConditions(); len(found) != 1 || strings.Contains(found[0].Remedy, "wrong state") != disputed {
			t.Errorf("disputed %t: %+v", disputed, found)
		}
	}
}
