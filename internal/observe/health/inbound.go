package health

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/copycat-replication/copycat/gossip"
	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/fault"
	"github.com/copycat-replication/copycat/internal/observe/condition"
)

const (
	// dialBackPatience is how long a peer may answer this node before some node must have dialed it, in a small
	// cluster. The time is shorter than the grace period of no_catalog, which it explains.
	dialBackPatience = 7 * time.Second
	// dialBackPerPeer extends that in a larger one. Once the idle connections have closed, only routine probes dial
	// this node. A voting node makes one a second, to all peers in turn, and all may be in step.
	// The other second is for slow probes.
	dialBackPerPeer = 2 * time.Second

	addressRemedy = "set Hostname and the advertised ports to an address at which the other nodes reach this one, " +
		`and open or forward those ports; see "Networks", docs/operations/networks.md`
	dialsOutRemedy = "leave Hostname unset if the node is meant to dial out; otherwise " + addressRemedy
	// DialOutRemedy is the remedy of gossip.ErrDialOutUnsupported.
	DialOutRemedy  = "upgrade all voting nodes first, or set Hostname to an address at which they reach this node"
	listenerRemedy = "keep Config.Listener open until Shutdown; if it has ended, restart the node with a new one"
	// addressFirstRemedy replaces the remedy of a condition that follows from address_unreachable.
	addressFirstRemedy = "first make this node reachable at its Hostname, because the other nodes answer on connections that they dial"
)

// inboundWatch finds out that this node can dial its peers, while none of them can dial it.
type inboundWatch struct {
	mu          sync.Mutex
	witness     id.Node   // the peer that has answered every ping while no inbound connection was open
	first, last time.Time // of its answers
}

// CheckInbound pings one peer unless hasInbound is true. An open connection would be no evidence that the peer
// runs, because it outlasts a partition. Calls must not overlap.
func (m *Monitor) CheckInbound(ctx context.Context, hasInbound bool, ping func(context.Context, id.Node) error) {
	var witness id.Node
	if !hasInbound {
		witness = m.prober.firstReached()
	}
	if !witness.IsZero() && ping(ctx, witness) != nil {
		witness = id.Node{}
	}
	m.inbound.record(witness, time.Now())
}

func (w *inboundWatch) record(witness id.Node, now time.Time) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.witness.IsZero() {
		w.first = now
	}
	w.witness, w.last = witness, now
}

// undialedBy returns a running peer once all peers have had time to dial this node and none has, and otherwise zero.
func (w *inboundWatch) undialedBy(peers int) id.Node {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.last.Sub(w.first) < max(dialBackPatience, time.Duration(peers)*dialBackPerPeer) {
		return id.Node{}
	}
	return w.witness
}

// firstReached returns the lowest ID among the peers whose last probe has succeeded, or zero.
func (p *prober) firstReached() (first id.Node) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for peer, r := range p.results {
		if r.Reached && (first.IsZero() || peer.Compare(first) < 0) {
			first = peer
		}
	}
	return first
}

// self returns what this node advertises.
func (f *Facts) self() gossip.Node {
	if i := slices.IndexFunc(f.Nodes, func(o gossip.Node) bool { return o.ID == f.Self }); i >= 0 {
		return f.Nodes[i]
	}
	return gossip.Node{}
}

// blameAddress adds address_unreachable, and points the remedies of its consequences to it. The cluster may be
// intact, so a recovery or a restore would only do harm. The condition is critical only beside a critical consequence.
func (f *Facts) blameAddress(found []Condition) []Condition {
	self := f.self()
	blame := Condition{Kind: condition.AddressUnreachable}
	if f.UnreachableHostname != nil { // the node is served, so this explains no other condition
		found = append(found, Condition{
			Kind: blame.Kind, Severity: condition.Warning, Remedy: dialsOutRemedy,
			Cause: fmt.Errorf("%w: this node only dials out: %w", fault.ErrUnreachable, f.UnreachableHostname),
		})
	}
	switch unsupported := gossip.CheckDialOut(f.Peers); {
	case self.DialsOut && unsupported != nil:
		blame.Remedy, blame.Cause = DialOutRemedy, fmt.Errorf("%w: %w", fault.ErrUnreachable, unsupported)
	case self.DialsOut:
		return found
	case f.ListenerFault != nil:
		blame.Remedy = listenerRemedy
		blame.Cause = fmt.Errorf("%w: the program's Listener accepts no connections: %w", fault.ErrUnreachable, f.ListenerFault)
	case !f.UndialedBy.IsZero() && !self.Left: // peers do not probe a node that is leaving
		blame.Remedy = addressRemedy
		blame.Cause = fmt.Errorf("%w: other nodes cannot reach this node at its advertised address %s: node %s answers it, but no node connects to it",
			fault.ErrUnreachable, self.Transport, f.UndialedBy)
	default:
		return found
	}
	critical := false
	for i, c := range found {
		if c.Kind.FollowsFromCredentials() {
			found[i].Remedy, critical = addressFirstRemedy, critical || c.Severity == condition.Critical
		}
	}
	blame.Severity = criticalIf(critical)
	return append(found, blame)
}
