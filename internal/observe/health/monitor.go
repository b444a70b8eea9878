package health

import (
	"context"
	"log/slog"
	"time"

	"github.com/copycat-replication/copycat/gossip"
	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/node/cluster/peers"
	"github.com/copycat-replication/copycat/internal/sys/pace"
	"github.com/copycat-replication/copycat/raftgroup"
)

// Monitor is the one source of a node's health conditions. It is safe for concurrent use.
type Monitor struct {
	Disk DiskWatch // the node feeds it

	Rotations Rotations
	Frozen    FrozenReads
	Keepers   Faults // whose reopening takes long
	Backlogs  Faults // event logs

	facts      func() (f *Facts, current bool)
	tracker    conditionTracker
	prober     prober
	rehearsals prober
	inbound    inboundWatch
	log        conditionLog
}

// NewMonitor returns a monitor of the node that facts describes, except for Now, Probes, Rehearsals, Syncs and
// UndialedBy. Once the facts are not current, as after Shutdown, the last conditions stand. connect probes one peer.
func NewMonitor(facts func() (f *Facts, current bool), connect func(context.Context, id.Node) error, log *slog.Logger) *Monitor {
	return &Monitor{facts: facts, prober: prober{connect: connect}, log: conditionLog{log: log}}
}

// Conditions are what Status, the metrics and the log report.
func (m *Monitor) Conditions() []Condition { return lasting(m.Observe(), time.Now()) }

// Observe includes the conditions within their grace periods.
func (m *Monitor) Observe() []Condition {
	return m.tracker.observe(time.Now(), func() ([]Condition, bool) {
		f, current := m.facts()
		m.Rotations.addTo(f)
		f.StuckKeepers, f.Backlogs = m.Keepers.causes(), m.Backlogs.causes()
		return m.complete(f).Conditions(), current
	})
}

// Of is Conditions for facts that name no structure. It does not wait for Observe, and records nothing.
func (m *Monitor) Of(f *Facts) []Condition {
	found := m.complete(f).Conditions()
	m.tracker.dateOwn(found, f.Now)
	return lasting(found, f.Now)
}

func (m *Monitor) complete(f *Facts) *Facts {
	f.Now, f.Probes, f.Rehearsals, f.Syncs = time.Now(), m.prober.last(), m.rehearsals.last(), m.Disk.Times()
	f.UndialedBy = m.inbound.undialedBy(len(f.Peers))
	return f
}

// Silent reports whether the last probe of a peer ended with ErrSilent.
func (m *Monitor) Silent(peer id.Node) bool { return m.prober.result(peer).silent() }

// LogChanges logs what has changed since its last call. Calls must not overlap.
func (m *Monitor) LogChanges() { m.log.report(m.Conditions()) }

// Probe runs one round of connection checks, which can take seconds.
func (m *Monitor) Probe(ctx context.Context, live []gossip.Node) {
	m.prober.probe(ctx, peers.IDs(live))
}

// Rehearse is like Probe, for the secured connections that connect makes. Calls must not overlap.
func (m *Monitor) Rehearse(ctx context.Context, live []gossip.Node, connect func(context.Context, id.Node) error) {
	m.rehearsals.connect = connect
	m.rehearsals.probe(ctx, peers.IDs(live))
}

// Await waits for healthy replicas and the end of all critical conditions. Those count from their first
// moment: a grace period must not pass for health. When ctx ends, it returns the conditions that are left
// and a *raftgroup.UnhealthyError.
func (m *Monitor) Await(ctx context.Context, replicas func() error) ([]Condition, error) {
	for {
		err := replicas()
		if conditions := Critical(m.Observe()); err != nil || len(conditions) == 0 {
			return conditions, err
		}
		if conditions := m.awaitNoCritical(ctx); len(conditions) > 0 {
			return conditions, &raftgroup.UnhealthyError{Err: context.Cause(ctx)}
		}
	}
}

// conditionPoll is how often WaitHealthy checks whether the critical conditions have cleared.
const conditionPoll = 100 * time.Millisecond

// awaitNoCritical returns nothing once no critical condition is left, or those left when ctx ends.
func (m *Monitor) awaitNoCritical(ctx context.Context) []Condition {
	for {
		ended := pace.Sleep(ctx, conditionPoll) != nil
		if left := Critical(m.Observe()); len(left) == 0 || ended {
			return left
		}
	}
}
