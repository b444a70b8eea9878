package gossip

import (
	"errors"
	"net/netip"
	"time"

	"github.com/copycat-replication/copycat/id"
)

// A pod, that is a NonVoting node, relies on the voting nodes for what broadcasts do slowly or miss. It exchanges states
// with one of them after it has joined, and with several when it leaves.

// catchUpRounds is how many push/pulls follow a join. The pause doubles after each, from timing.settle.
const catchUpRounds = 4

var errNoVoterAnswers = errors.New("no voting node has answered")

// exchange does a push/pull with a member.
func (g *Gossip) exchange(address netip.AddrPort) error {
	_, err := g.list.Load().Join([]string{address.String()})
	if err != nil {
		g.log.Debug("push/pull out of turn", "peer", address.String(), "error", plainError(err))
	}
	return err
}

// someVoters returns the addresses of at most limit live voting members, picked at random.
func (g *Gossip) someVoters(limit int) (voters []netip.AddrPort) {
	for _, m := range g.tracker.liveMembers() { // in random order
		if !m.identity.nonVoting && !m.identity.leaving && len(voters) < limit {
			voters = append(voters, m.address)
		}
	}
	return voters
}

// catchUp runs on a pod until Close. Pods that join at the same time, or return from a partition, miss each other's
// broadcasts. Nothing else would tell them before the next push/pull, minutes later in a large cluster.
func (g *Gossip) catchUp() {
	for {
		select {
		case <-g.ctx.Done():
			return
		case <-g.tracker.voterAppeared:
		}
		for round := 0; round < catchUpRounds && g.pause(g.ctx, g.timing.settle<<round) == nil; round++ {
			if round == 0 && len(g.tracker.voterAppeared) > 0 { // the members of one join arrive one by one
				<-g.tracker.voterAppeared
			}
			for _, voter := range g.someVoters(1) {
				_ = g.exchange(voter) // the next round draws again
			}
		}
	}
}

// confidants returns the voting nodes that a pod tells of its leave. There are none beside a node of release 0.13,
// which learns of a leave only from broadcasts.
func (g *Gossip) confidants() []netip.AddrPort {
	if !g.config.NonVoting {
		return nil
	}
	for _, m := range g.tracker.liveMembers() {
		if !m.identity.servesPods {
			return nil
		}
	}
	return g.someVoters(atOnce)
}

// tell exchanges states with voting nodes, and reports whether one has answered. The others then get a grace
// period, since they may be dead. Without an answer it takes the whole limit, in which the broadcasts go out.
// The caller keeps Close waiting.
func (g *Gossip) tell(voters []netip.AddrPort, limit, grace time.Duration) (told bool) {
	answers := make(chan struct{}, len(voters))
	for _, voter := range voters {
		g.owned.Go(func() {
			if g.exchange(voter) == nil {
				answers <- struct{}{}
			}
		})
	}
	end := time.After(limit)
	for range voters {
		select {
		case <-answers:
			told, end = true, time.After(grace)
		case <-end:
			return told
		case <-g.ctx.Done():
			return told
		}
	}
	return told
}

// leaveThrough is a pod's way to leave. Its last push/pulls carry memberlist's word that it has left, and a farewell.
func (g *Gossip) leaveThrough(voters []netip.AddrPort) error {
	g.departed.Store(true)
	g.staying <- struct{}{}
	defer func() { <-g.staying }()
	_ = g.list.Load().Leave(time.Nanosecond) // it only reports that the broadcast is still queued
	if !g.tell(voters, g.timing.leave/2, g.timing.tick/2) {
		return errNoVoterAnswers
	}
	return nil
}

// departure is the end of a process that has said farewell. Later events about that process do not undo it.
type departure struct {
	incarnation uint64
	at          time.Time
}

func (t *tracker) hasDeparted(node id.Node, incarnation uint64) bool {
	d, found := t.departures[node]
	return found && incarnation <= d.incarnation
}

// noteDeparture also remembers a node that is not known yet, because the farewell of a short job overtakes its join.
func (t *tracker) noteDeparture(node id.Node, incarnation uint64) {
	if m, known := t.member(node); known && m.identity.incarnation <= incarnation {
		m.identity.incarnation, m.identity.leaving = incarnation, true
		t.takeEvent(nodeEvent{node: node, identity: m.identity, address: m.address, list: m.list})
		t.membersChanged()
	}
	if len(t.departures) < defaultLimits.nodes {
		t.departures[node] = departure{incarnation, time.Now()}
	}
}

// takeFarewell notes that a pod has left. memberlist's event would not tell that from a failure, if it overtakes the
// pod's last metadata. So a voting node that hears the farewell from the pod itself passes it on to all members.
func (t *tracker) takeFarewell(h hello) {
	if !t.hasDeparted(h.node, h.incarnation) {
		t.noteDeparture(h.node, h.incarnation)
	}
	if isFirstHand := h.instance != 0; !isFirstHand || t.config.NonVoting {
		return
	}
	farewell := encodeHello(hello{sender: h.sender, incarnation: h.incarnation, departed: true})
	for node, m := range t.liveMembers() {
		if err := t.list.Load().SendBestEffort(m.target(node), farewell); err != nil {
			t.log.Debug("passing a farewell on", "peer", node, "error", err)
		}
	}
}
