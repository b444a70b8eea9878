package gossip

import (
	"fmt"
	"maps"
	"net"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/memberlist"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/sys/pace"
)

// memberlist keeps a member alive over TCP when its packets are lost, but news then reach it only with
// the next push/pull, every 30 or 60 s. So each node checks its members in turn with a ping and with a small
// and a full-sized echo, and does a push/pull every second while UDP fails.

const (
	// udpStrikes is how many checks in a row must find the same fault before it is reported.
	udpStrikes = 3
	// echoBytes is the size of an echo without padding: version, kind, cluster and sender.
	echoBytes = 2 + 16 + 16
	// packetOverhead is what memberlist adds to a message: label, checksum and type. sealOverhead comes with a key.
	packetOverhead, sealOverhead = labelBytes + 6, 29
)

// UDPFault is a member that answers over TCP while UDP packets to or from it are lost.
type UDPFault struct {
	Node    id.Node
	Address string
	// LostBytes is the size of the packets that are lost while small ones arrive; 0: all are lost.
	LostBytes int
}

// udpState is the result of checking one member.
type udpState uint8

const (
	udpFine udpState = iota // or the member answers on neither protocol
	udpBlocked
	udpLargeLost
)

type udpCheck struct {
	state   udpState
	strikes int // checks in a row with that state
	at      time.Time
}

// udpWatch holds the checks of live members.
type udpWatch struct {
	*env
	mu           sync.Mutex
	checks       map[id.Node]udpCheck
	checking     id.Node
	small, large bool // echoes that it has returned
}

// UDPFaults lists the live members with which UDP does not work, ordered by ID.
func (g *Gossip) UDPFaults() (faults []UDPFault) {
	if g.dialsOut() {
		return nil // those of its time in memberlist matter no longer
	}
	checks := g.udp.results()
	for _, node := range slices.SortedFunc(maps.Keys(checks), id.Node.Compare) {
		c := checks[node]
		if c.state == udpFine || c.strikes < udpStrikes {
			continue
		}
		if n, _ := g.Node(node); n.Alive {
			f := UDPFault{Node: node, Address: n.Address}
			if c.state == udpLargeLost {
				f.LostBytes = maxSentPacket
			}
			faults = append(faults, f)
		}
	}
	return faults
}

func (w *udpWatch) results() map[id.Node]udpCheck {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.checks // replaced as a whole
}

// watchUDP checks members until Close. It hurries while results change.
func (g *Gossip) watchUDP() {
	for wait := g.timing.pause; g.pause(g.ctx, wait) == nil; {
		live, checks := g.tracker.liveMembers(), make(map[id.Node]udpCheck)
		maps.DeleteFunc(live, func(_ id.Node, m member) bool { return g.routes.Single && g.routes.isSingle(m.address) }) // they use no UDP
		maps.Copy(checks, g.udp.results())
		maps.DeleteFunc(checks, func(node id.Node, _ udpCheck) bool { return !live[node].alive })
		if wait = g.timing.contact; len(live) == 0 {
			wait = g.timing.pause
		}
		for _, node := range dueForCheck(live, checks) {
			before, state := checks[node], g.checkUDP(node, live[node])
			c := udpCheck{state: state, strikes: 1, at: time.Now()}
			if state == before.state {
				c.strikes = min(before.strikes+1, udpStrikes)
			}
			if checks[node] = c; state != before.state || c.unconfirmed() {
				wait = g.timing.tick
			}
		}
		g.udp.mu.Lock()
		g.udp.checks = checks
		g.udp.mu.Unlock()
	}
}

func (c udpCheck) unconfirmed() bool { return c.state != udpFine && c.strikes < udpStrikes }

// dueForCheck returns a member whose fault is unconfirmed. Without one, it returns those that were checked
// longest ago among the members with a fault, and among the others.
func dueForCheck(live map[id.Node]member, checks map[id.Node]udpCheck) []id.Node {
	oldest := make(map[bool]id.Node)
	for node := range live {
		c := checks[node]
		if c.unconfirmed() {
			return []id.Node{node}
		}
		if other, ok := oldest[c.state == udpFine]; !ok || c.at.Before(checks[other].at) {
			oldest[c.state == udpFine] = node
		}
	}
	return slices.Collect(maps.Values(oldest))
}

// checkUDP takes memberlist's probe time-out, and a scout's time if no packet returns.
func (g *Gossip) checkUDP(node id.Node, m member) udpState {
	w := &g.udp
	w.mu.Lock()
	w.checking, w.small, w.large = node, false, false
	w.mu.Unlock()
	full := maxSentPacket - packetOverhead
	if g.keys != nil {
		full -= sealOverhead
	}
	g.udp.sendEcho(m.target(node), kindEcho, full)
	g.udp.sendEcho(m.target(node), kindEcho, echoBytes)
	pinged := make(chan error, 1) // a member that does not know this node yet answers only this
	go func() {                   // like memberlist's own probes, it ends by its time-out and Close does not wait
		_, err := g.list.Load().Ping(node.String(), net.UDPAddrFromAddrPort(m.address))
		pinged <- err
	}()
	if pace.Sleep(g.ctx, g.config.Profile.memberlist().ProbeTimeout) != nil {
		return udpFine
	}
	pingErr := <-pinged
	small, large := w.echoes()
	seemsSilent := !small && !large && pingErr != nil
	answersTCP := seemsSilent && g.whoIsAt(m.address.String()).node == node
	small, large = w.echoes() // those of a slow member have arrived meanwhile
	switch {
	case small && !large:
		return udpLargeLost
	case !large && answersTCP:
		return udpBlocked
	}
	return udpFine
}

// echoes reports which echoes the member that is being checked has returned.
func (w *udpWatch) echoes() (small, large bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.small, w.large
}

func (w *udpWatch) sendEcho(to *memberlist.Node, kind byte, size int) {
	cluster, b := w.cluster(), make([]byte, size)
	copy(b, slices.Concat([]byte{formatVersion, kind}, cluster[:], w.config.Node[:]))
	if err := w.list.Load().SendBestEffort(to, b); err != nil {
		w.log.Debug("sending an echo", "peer", to.Name, "error", err)
	}
}

// takeEcho notes a reply, or answers a member's echo at the member's own address, with as many bytes.
func (t *tracker) takeEcho(kind byte, body []byte) error {
	size := 2 + len(body)
	if size < echoBytes || size > maxSentPacket {
		return fmt.Errorf("%w: echo of %d bytes", ErrMalformed, size)
	}
	from, err := senderFrom(body[:16], body[16:32])
	if err != nil || !t.ours(from.cluster) {
		return err
	}
	if kind == kindEchoReply {
		w := t.udp
		w.mu.Lock()
		defer w.mu.Unlock()
		if from.node == w.checking {
			w.small, w.large = w.small || size == echoBytes, w.large || size > echoBytes
		}
		return nil
	}
	var to *memberlist.Node
	t.mu.RLock()
	if m := t.members[from.node]; m != nil {
		to = m.target(from.node)
	}
	t.mu.RUnlock()
	if to != nil {
		t.udp.sendEcho(to, kindEchoReply, size)
	}
	return nil
}

// syncOverTCP draws a checked member every second, and does a push/pull with it if UDP fails there, until
// Close. So a node without UDP starts one per second, and all others together about as many with it.
func (g *Gossip) syncOverTCP() {
	for g.pause(g.ctx, g.timing.remind) == nil {
		checks := g.udp.results()
		if len(checks) == 0 {
			continue
		}
		node := slices.Collect(maps.Keys(checks))[g.contacts.pick(len(checks))]
		if checks[node].state == udpFine {
			continue
		}
		if m, live := g.tracker.liveMembers()[node]; live {
			g.pushPull(node, m.address)
		}
	}
}
