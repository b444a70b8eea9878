// Package metrics defines a node's metrics. docs/reference/metrics.md lists them.
package metrics

import (
	"errors"
	"fmt"
	"io"
	"iter"
	"math"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/copycat-replication/copycat/gossip"
	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/catalog"
	"github.com/copycat-replication/copycat/internal/node/cluster/archiving"
	"github.com/copycat-replication/copycat/internal/node/cluster/sites"
	"github.com/copycat-replication/copycat/internal/observe/exposition"
	"github.com/copycat-replication/copycat/internal/observe/health"
	"github.com/copycat-replication/copycat/internal/sys/release"
	"github.com/copycat-replication/copycat/internal/transport"
	"github.com/copycat-replication/copycat/raftgroup"
	"github.com/copycat-replication/copycat/raftgroup/api"
	"github.com/copycat-replication/copycat/wal"
)

// Meters hold what a node accumulates only for its metrics. The zero value is ready.
type Meters struct {
	Contents             Contents
	Commit, Fsync, Apply exposition.Histogram
	dataCenters          dataCenterTraffic
}

// Sources are the parts of a node that a scrape reads.
type Sources struct {
	Host       *raftgroup.Host
	Log        *wal.Log
	Transport  *transport.Transport
	Gossip     *gossip.Gossip
	Nodes      []gossip.Node // including the lost ones that gossip has forgotten
	Pair       sites.Pair
	Conditions []health.Condition
	NameOf     func(ulid string) string // of a structure; empty if it has none
	Expiry     time.Time                // of the first certificate
	LastBackup int64                    // Unix seconds
	Archive    archiving.Status
	DiskFree   uint64 // bytes, as last measured
	DiskSize   uint64 // zero: neither is known
}

// Write writes all metrics in the Prometheus text format.
func (m *Meters) Write(w io.Writer, s Sources) error {
	groups, nodes := s.Host.Statuses(), s.Nodes
	shown := subscribed(groups)
	var families []exposition.Family
	for _, one := range slices.Concat(m.metrics(s, groups), voterMetrics(groups, nodes), m.dataCenters.metrics(nodes, s.Transport), conditionMetrics(s.Conditions), m.Contents.metrics(), nameMetrics(shown, s)) {
		families = append(families, one.family(shown))
	}
	return exposition.Write(w, families)
}

// metric describes one family. It has a single value unless structures, labels or histogram is set.
type metric struct {
	name, help string
	value      float64
	absent     bool                           // there is no value now
	structures func(*api.GroupStatus) float64 // one series for each subscribed structure
	labels     []string                       // of series
	series     []exposition.Series
	histogram  *exposition.Histogram
}

func (m metric) family(shown []*api.GroupStatus) exposition.Family {
	f := exposition.Family{Name: "copycat_" + m.name, Help: m.help, Kind: exposition.KindGauge, Labels: m.labels, Series: m.series}
	if strings.HasSuffix(m.name, "_total") {
		f.Kind = exposition.KindCounter
	}
	switch {
	case m.histogram != nil:
		f.Kind, f.Distribution = exposition.KindHistogram, m.histogram.Read()
	case m.structures != nil:
		f.Labels = []string{"structure"}
		for _, g := range shown {
			f.Series = append(f.Series, exposition.Series{Labels: []string{g.Group.Structure.String()}, Value: m.structures(g)})
		}
	case m.labels == nil && !m.absent:
		f.Series = []exposition.Series{{Value: m.value}}
	}
	return f
}

// conditionMetrics has one series for each kind and severity present, and the number of
// critical conditions, which is always there for an alert to use.
func conditionMetrics(conditions []health.Condition) []metric {
	var series []exposition.Series
	for _, c := range conditions {
		labels := []string{string(c.Kind), fmt.Sprint(c.Severity)}
		i, found := slices.BinarySearchFunc(series, labels, func(s exposition.Series, l []string) int { return slices.Compare(s.Labels, l) })
		if !found {
			series = slices.Insert(series, i, exposition.Series{Labels: labels})
		}
		series[i].Value++
	}
	return []metric{
		{name: "conditions", help: "Health conditions of this node, by kind and severity.", labels: []string{"kind", "severity"}, series: series},
		{name: "critical_conditions", help: "Critical health conditions of this node: 0 is healthy.", value: float64(len(health.Critical(slices.Clone(conditions))))},
	}
}

// subscribed picks one replica of each structure that has a subscription here: the newest. An older one may
// have a consumer that still reads.
func subscribed(oldestFirst iter.Seq[*api.GroupStatus]) (shown []*api.GroupStatus) {
	for g := range oldestFirst {
		if g.Subscriptions > 0 && !g.Deleted {
			shown = append(shown, g)
		}
	}
	slices.Reverse(shown)
	seen := map[id.Structure]bool{catalog.ID: true}
	return slices.DeleteFunc(shown, func(g *api.GroupStatus) bool {
		older := seen[g.Group.Structure]
		seen[g.Group.Structure] = true
		return older
	})
}

// metrics reads all of a node's counters.
func (m *Meters) metrics(s Sources, groups iter.Seq[*api.GroupStatus]) []metric {
	var replicas, leaders, leaderless, lost, stopped, awaiting, quiet, lag, standbyLag float64
	now := time.Now()
	for g := range groups {
		replicas++
		leaders += one(g.IsLeader)
		leaderless += one(g.LeaderNode == id.Node{})
		lost += one(g.QuorumLost)
		stopped += one(g.Failed)
		awaiting += one(g.Role == api.RoleAwaitingSnapshot)
		quiet += one(g.Quiet)
		standbyLag = max(standbyLag, s.Pair.Lag(g, now).Seconds())
		lag += float64(g.Commit - min(g.Applied, g.Commit))
	}
	health, troubles := s.Log.LastHealth(), s.Host.Troubles()
	log, net, nodes := s.Log.Stats(), s.Transport.Stats(), s.Gossip.Stats()
	leaderMoves, voterMoves := s.Host.BalanceMoves()
	local, remote := s.Host.ReadCounts()
	return []metric{
		{
			name: "build_info", help: "Always 1. The labels identify the build of CopyCat.", labels: []string{"feature_level", "goversion", "version"},
			series: []exposition.Series{{Labels: []string{fmt.Sprint(raftgroup.FeatureLevel), runtime.Version(), release.Number}, Value: 1}},
		},

		{name: "nodes", help: "Nodes of the cluster that gossip knows, dead ones included.", value: float64(nodes.Nodes)},
		{name: "nodes_alive", help: "Those of them that are alive.", value: float64(nodes.Alive)},
		{name: "nodes_dialing_out", help: "Live nodes that only dial out.", value: float64(nodes.DialingOut)},
		{name: "gossip_health", help: "0 is well; more: this node is slow to answer others.", value: float64(nodes.Health)},

		{name: "replicas", help: "Replicas on this node, the catalog's included.", value: replicas},
		{name: "replicas_leading", help: "Replicas that lead their group.", value: leaders},
		{name: "replicas_quiet", help: "Replicas that rest, since there is nothing to do.", value: quiet},
		{name: "replicas_without_leader", help: "Replicas that know no leader now: nothing is committed there.", value: leaderless},
		{name: "replicas_without_quorum", help: "Replicas that have known no leader for several election time-outs.", value: lost},
		{name: "replicas_stopped", help: "Replicas that have stopped for an error: see Status.", value: stopped},
		{name: "replicas_awaiting_snapshot", help: "Replicas that cannot start before they have their snapshot again.", value: awaiting},
		{name: "replicas_set_aside", help: "Replicas whose log is damaged on this node's disk.", value: float64(log.Suspects)},
		{name: "entries_behind", help: "Log entries that are committed and not applied here, over all replicas.", value: lag},
		{name: "standby_lag_seconds", help: "How long the standby site has lacked a committed change, at most, among the groups that this node leads.", value: standbyLag, absent: s.Pair.Nodes == nil},
		{name: "leader_changes_total", help: "Leader changes that the replicas on this node have seen. A replica's first leader does not count.", value: float64(troubles.LeaderChanges)},
		{name: "balance_leader_moves_total", help: "Leaderships that this node has transferred for balancing.", value: float64(leaderMoves)},
		{name: "balance_voter_moves_total", help: "Voters that leaders on this node have moved for balancing.", value: float64(voterMoves)},

		{name: "structures_without_replica", help: "Structures whose subscriptions here wait for a replica: they get nothing.", value: float64(troubles.Waiting)},
		{name: "state_machines_failed", help: "Structures whose state machine has ended its subscription, and to which nobody has subscribed since.", value: float64(troubles.Broken)},
		{name: "slow_consumers_total", help: "How often a consumer or a state machine has taken nothing for long: its copy falls behind.", value: float64(troubles.SlowConsumers)},
		{name: "changes_replaced_total", help: "Changes that running subscribers did not receive, because they fell behind and loaded a snapshot.", value: float64(troubles.ReplacedChanges)},
		{
			name: "linearizable_reads_total", help: "Read barriers on structures with a read delay: served locally, or after a round trip to the leader.",
			labels: []string{"served"}, series: seriesOf(map[string]float64{"local": float64(local), "leader": float64(remote)}),
		},

		{name: "disk_free_bytes", help: "Space available on the data directory's volume, as last measured.", value: float64(s.DiskFree), absent: s.DiskSize == 0},
		{name: "disk_size_bytes", help: "Size of the data directory's volume.", value: float64(s.DiskSize), absent: s.DiskSize == 0},
		{name: "disk_full", help: "1: this node takes no changes, since the disk is below its reserve, or no new file can be made for the log.", value: one(errors.Is(health, wal.ErrDiskFull))},
		{name: "storage_failed", help: "1: a write or a sync has failed, and this node writes no more until it is started again.", value: one(errors.Is(health, wal.ErrFailed))},
		{name: "log_cold_failed", help: "1: old entries cannot move to the log's cold tier, so that the log may grow until the disk is full.", value: one(log.ColdFailed)},
		{name: "log_lost_entries_total", help: "Entries that could not be read when they had to move; other replicas have to give them.", value: float64(log.Lost)},
		{name: "log_bytes", help: "What the log's segments hold.", value: float64(log.SegmentBytes)},
		{name: "log_cold_bytes", help: "Older entries, in the log's cold tier: no snapshot has made them needless.", value: float64(log.ColdBytes)},
		{name: "log_wait_seconds", help: "How long a probe of the log has been pending: the disk hangs.", value: math.Round(troubles.LogWait.Seconds())},
		{name: "log_queued_bytes", help: "What waits for the disk.", value: float64(log.QueuedBytes)},
		{name: "log_batches_total", help: "Batches written to the log, each with one sync.", value: float64(log.Batches)},
		{name: "log_written_bytes_total", help: "Bytes written to the log.", value: float64(log.BytesWritten)},
		{name: "log_refused_total", help: "Updates refused for lack of space.", value: float64(log.Refused)},

		{name: "sent_messages_total", help: "Messages sent to other nodes.", value: float64(net.MessagesSent)},
		{name: "sent_bytes_total", help: "Bytes of them, on the wire before TLS.", value: float64(net.BytesSent)},
		{name: "received_messages_total", help: "Messages received from other nodes.", value: float64(net.MessagesReceived)},
		{name: "received_bytes_total", help: "Bytes of them.", value: float64(net.BytesReceived)},
		{name: "dropped_messages_total", help: "Messages lost at a full queue or a broken connection, which raft sends again.", value: float64(net.MessagesDropped + net.QueueFull)},
		{name: "refused_connections_total", help: "Connections whose handshake failed: strangers, wrong keys or certificates, other versions.", value: float64(net.Refused)},

		{name: "structure_commits", help: "Changes applied here, of a structure with a subscription. After a start it begins at the snapshot.", structures: func(g *api.GroupStatus) float64 { return float64(g.Commits) }},
		{name: "structure_backlog", help: "How many of them the slowest subscriber on this node has yet to apply or receive.", structures: func(g *api.GroupStatus) float64 { return float64(s.Host.Backlog(g)) }},
		{name: "structure_snapshot_commits", help: "How many of them the newest snapshot here has: the log grows with the difference.", structures: func(g *api.GroupStatus) float64 { return float64(g.Snapshot.Commits) }},
		{name: "structure_has_leader", help: "0: nothing is committed now.", structures: func(g *api.GroupStatus) float64 { return one(g.LeaderNode != id.Node{}) }},

		{name: "commit_duration_seconds", help: "Time until a batch proposed on this node is committed, for its oldest change.", histogram: &m.Commit},
		{name: "log_fsync_duration_seconds", help: "Time to write and sync one batch of the log.", histogram: &m.Fsync},
		{name: "apply_duration_seconds", help: "Time of one call of a state machine's Apply.", histogram: &m.Apply},

		{name: "backup_last_success_timestamp_seconds", help: "When the last good backup through this node began, or the archive was last current, in Unix time. 0: there was none.", value: float64(max(s.LastBackup, s.Archive.Covered))},
		{name: "archive_lag_seconds", help: "How long ago the archive last held everything. Absent if the cluster has no archive.", value: s.Archive.Lag.Seconds(), absent: !s.Archive.Expected},
		{name: "certificate_expiry_timestamp_seconds", help: "When the first certificate in this node's chain expires, including the CA, in Unix time. No connection can be made with it afterwards.", value: float64(s.Expiry.Unix()), absent: s.Expiry.IsZero()},
	}
}

func one(is bool) float64 {
	if is {
		return 1
	}
	return 0
}

// voterMetrics counts each group at its leader, so that a sum over the nodes counts it once.
func voterMetrics(groups iter.Seq[*api.GroupStatus], nodes []gossip.Node) []metric {
	alive := make(map[id.Node]bool, len(nodes))
	for _, node := range nodes {
		alive[node.ID] = node.Alive
	}
	var voting, degraded float64
	bySize := make(map[string]float64)
	for g := range groups {
		if voting += one(g.Voter); !g.IsLeader || g.Deleted {
			continue
		}
		bySize[strconv.Itoa(len(g.Voters))]++
		for replica, node := range g.Voters {
			if _, missing := g.Missing[replica]; missing || !alive[node] {
				degraded++
				break
			}
		}
	}
	return []metric{
		{name: "replicas_voting", help: "Replicas on this node that are voters.", value: voting},
		{name: "groups", help: "Groups that this node leads, by their number of voters.", labels: []string{"voters"}, series: seriesOf(bySize)},
		{name: "groups_missing_voters", help: "Groups that this node leads and that have a voter down.", value: degraded},
		{name: "structure_voters", help: "Voters of a structure with a subscription here.", structures: func(g *api.GroupStatus) float64 { return float64(len(g.Voters)) }},
	}
}
