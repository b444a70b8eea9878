package copycat

import (
	"slices"
	"sync"
	"time"

	"github.com/copycat-replication/copycat/id"
)

// monitorInterval is how often a node probes its peers and logs changes of its conditions.
const monitorInterval = time.Second

// collectConditions asks every source. Each is a function of the current state that neither
// blocks nor logs, and leaves Condition.Since zero. Kind, Structure and Peer together identify
// a condition. A kind that also occurs briefly in normal operation is listed in gracePeriods.
func (n *node) collectConditions() []Condition {
	return slices.Concat(
		n.storageConditions(),
		n.configConditions(),
		n.tlsConditions(),
		n.conflictConditions(),
		n.connectionConditions(),
		n.voterConditions(),
		n.clockConditions(),
		n.catalogConditions(),
		n.duplicateStructureConditions(),
		n.placementConditions(),
		n.replicaConditions(),
		n.quarantineConditions(),
		n.subscriptionConditions(),
		n.divergenceConditions(),
	)
}

// monitor is the one source of a node's health conditions.
type monitor struct {
	tracker  conditionTracker
	prober   prober
	probeNow chan struct{}  // cap 1
	running  sync.WaitGroup // Shutdown waits for it
}

// conditions are what Status, the metrics and the log report.
func (n *node) conditions() []Condition { return lasting(n.observeConditions(), time.Now()) }

// observeConditions includes those within their grace periods. After Shutdown it returns the last ones.
func (n *node) observeConditions() []Condition {
	return n.monitor.tracker.observe(time.Now(), func() ([]Condition, bool) {
		found := n.collectConditions()
		return found, n.ctx.Err() == nil
	})
}

// startMonitor logs the conditions that the node starts with, and keeps watching until Shutdown.
func (n *node) startMonitor() {
	m := &n.monitor
	m.prober.connect, m.probeNow = n.transport.Probe, make(chan struct{}, 1)
	log := conditionLog{log: n.log}
	log.report(n.conditions())
	m.running.Go(func() { n.repeat(nil, func() { log.report(n.conditions()) }) })
	m.running.Go(func() { n.repeat(m.probeNow, n.probePeers) }) // apart, because a probe can take seconds
	m.running.Go(func() { n.repeat(nil, n.readmitRemoved) })
	known := n.liveNames()
	m.running.Go(func() { n.watchNodes(known) })
	m.probeSoon()
}

// repeat calls f every monitorInterval, and when woken, until Shutdown.
func (n *node) repeat(wake <-chan struct{}, f func()) {
	tick := time.NewTicker(monitorInterval)
	defer tick.Stop()
	for {
		select {
		case <-tick.C:
		case <-wake:
		case <-n.ctx.Done():
			return
		}
		f()
	}
}

func (n *node) probePeers() {
	var live []id.Node
	for _, peer := range n.livePeers() {
		live = append(live, peer.ID)
	}
	n.monitor.prober.probe(n.ctx, live)
}

func (m *monitor) probeSoon() {
	select {
	case m.probeNow <- struct{}{}:
	default:
	}
}
