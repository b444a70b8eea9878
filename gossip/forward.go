package gossip

import (
	"encoding/binary"
	"maps"
	"math/rand/v2"
	"net"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/sys/wakeup"
)

// memberlist sends packets to random members, so with a single port each pod would keep a stream to every other.
// Instead a packet between pods travels in an envelope, through other nodes (fleet.go). The receiver returns a
// receipt in the same way. Without a receipt, the sender sends the packet again over a brief stream of its own.
//
//	envelope:  type, hops left, sender (16), receiver (16), number (8), packet
//
// The packet stays encrypted, and the rest is not authenticated. A forged receipt costs a packet, as on a lossy link.

const (
	// The first byte of an envelope. That of memberlist's packets is labelType.
	parcelType, receiptType = 240, 241
	envelopeBytes           = 2 + 16 + 16 + 8
	// maxHops covers the ring of the largest cluster. It ends the loops that outdated addresses can cause.
	maxHops = 16
	// maxUnconfirmed bounds the packets that wait for their receipts. Each has a goroutine.
	maxUnconfirmed = 1024
	// maxReceiptDoublings bounds the wait for a receipt to eight times timing.forward.
	maxReceiptDoublings = 3
)

type envelope struct {
	kind, hops byte
	from, to   id.Node
	number     uint64
	packet     []byte // empty in a receipt, and in a parcel that only asks for one
}

func (e envelope) encode() []byte {
	return slices.Concat([]byte{e.kind, e.hops}, e.from[:], e.to[:], binary.BigEndian.AppendUint64(nil, e.number), e.packet)
}

// decodeEnvelope returns false for any other frame. The result refers to b.
func decodeEnvelope(b []byte) (envelope, bool) {
	if len(b) < envelopeBytes || b[0] != parcelType && b[0] != receiptType {
		return envelope{}, false
	}
	return envelope{b[0], b[1], id.Node(b[2:18]), id.Node(b[18:34]), binary.BigEndian.Uint64(b[34:]), b[envelopeBytes:]}, true
}

// forwarder stands between memberlist and the streams of packets.
type forwarder struct {
	streams *packetStreams
	deliver func(packet []byte, from net.Addr) // to memberlist
	slots   chan struct{}                      // one for each unconfirmed packet

	mu       sync.Mutex
	receipts map[uint64]chan struct{} // awaited ones, by number
	silentAt map[id.Node]time.Time    // when voting nodes last failed to answer
	// A late receipt shows that the nodes on the way are busy, and that a brief stream has only added to their work.
	// So the wait doubles with each, until a receipt arrives in time.
	doublings int
}

func newForwarder(streams *packetStreams, deliver func([]byte, net.Addr)) *forwarder {
	return &forwarder{
		streams: streams, deliver: deliver, slots: make(chan struct{}, maxUnconfirmed),
		receipts: make(map[uint64]chan struct{}), silentAt: make(map[id.Node]time.Time),
	}
}

// send sends a packet to a node with a single port, or drops it. It does not block.
func (f *forwarder) send(to netip.AddrPort, packet []byte) {
	fleet := f.streams.routes.fleet.Load()
	if fleet == nil || !fleet.isPod || fleet.otherAt[to] {
		f.streams.send(to, packet, lastingStream)
		return
	}
	node, isPod := fleet.podAt[to]
	if !isPod { // it is dead, or not known yet
		f.streams.send(to, packet, briefStream)
		return
	}
	select {
	case f.slots <- struct{}{}:
		packet = slices.Clone(packet)
		f.streams.start(func() {
			f.post(fleet, hop{node, to}, packet)
			<-f.slots
		})
	default:
	}
}

// post sends a packet to a pod in an envelope, and directly if no receipt returns. The fault may then be the
// receiver's. So a voting node is avoided only if it returns no receipt of its own either.
func (f *forwarder) post(fleet *fleet, to hop, packet []byte) {
	via, kind, _ := fleet.next(to.node, f.avoids) // the receiver is in the ring
	if f.confirms(via, kind, envelope{from: fleet.self, to: to.node, packet: packet}) {
		return
	}
	f.streams.send(to.address, packet, briefStream)
	if kind == lastingStream && !f.confirms(via, kind, envelope{from: fleet.self, to: via.node}) {
		f.avoid(via.node)
	}
}

// confirms sends a parcel, and reports whether its receipt has arrived in time.
func (f *forwarder) confirms(via hop, kind streamKind, e envelope) bool {
	e.kind, e.hops, e.number = parcelType, maxHops, rand.Uint64()
	receipt := make(chan struct{}, 1)
	f.mu.Lock()
	f.receipts[e.number] = receipt
	usual, sent := f.streams.routes.timing.forward, time.Now()
	wait := usual << f.doublings
	f.mu.Unlock()
	defer func() {
		f.mu.Lock()
		defer f.mu.Unlock()
		delete(f.receipts, e.number)
	}()
	f.pass(via, kind, e)
	select {
	case <-receipt:
		if time.Since(sent) < usual {
			f.mu.Lock()
			f.doublings = 0
			f.mu.Unlock()
		}
		return true
	case <-time.After(wait):
	case <-f.streams.ctx.Done():
	}
	return false
}

func (f *forwarder) pass(via hop, kind streamKind, e envelope) {
	if e.hops--; via.node == e.to {
		e.hops = 0 // another node may have that address by now
	}
	f.streams.send(via.address, e.encode(), kind)
}

// avoid also forgets the nodes that are no longer avoided.
func (f *forwarder) avoid(voter id.Node) {
	f.mu.Lock()
	defer f.mu.Unlock()
	maps.DeleteFunc(f.silentAt, func(_ id.Node, at time.Time) bool { return !f.isRecent(at) })
	f.silentAt[voter] = time.Now()
}

func (f *forwarder) avoids(voter id.Node) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.isRecent(f.silentAt[voter])
}

// isRecent lasts about as long as gossip takes to declare a node dead.
func (f *forwarder) isRecent(silentAt time.Time) bool {
	return time.Since(silentAt) < 2*f.streams.routes.timing.rejoin
}

// receive takes a frame of an inbound stream. It keeps nothing of it.
func (f *forwarder) receive(frame []byte, from net.Addr) {
	e, isEnvelope := decodeEnvelope(frame)
	switch fleet := f.streams.routes.fleet.Load(); {
	case !isEnvelope:
		f.deliver(frame, from)
	case fleet == nil: // this process knows no member yet
	case e.to != fleet.self:
		f.route(fleet, e)
	case e.kind == parcelType:
		f.deliver(e.packet, from)
		f.route(fleet, envelope{kind: receiptType, hops: maxHops, from: fleet.self, to: e.from, number: e.number})
	default:
		f.takeReceipt(e)
	}
}

func (f *forwarder) takeReceipt(e envelope) {
	f.mu.Lock()
	defer f.mu.Unlock()
	delete(f.silentAt, e.from) // a voting node that was only slow is still cheaper than the ring
	if awaited, inTime := f.receipts[e.number]; inTime {
		wakeup.Send(awaited)
	} else {
		f.doublings = min(f.doublings+1, maxReceiptDoublings)
	}
}

// route sends an envelope one hop further, or drops it.
func (f *forwarder) route(fleet *fleet, e envelope) {
	if via, kind, found := fleet.next(e.to, f.avoids); found && e.hops > 0 && e.hops <= maxHops {
		f.pass(via, kind, e)
	}
}
