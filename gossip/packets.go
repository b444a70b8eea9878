package gossip

import (
	"bufio"
	"context"
	"encoding/binary"
	"io"
	"net"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/copycat-replication/copycat/internal/sys/oneport"
	"github.com/copycat-replication/copycat/internal/sys/pace"
	"github.com/copycat-replication/copycat/internal/sys/vnet"
)

// Packets for a node with a single port take one persistent stream, apart from replication. Like UDP, it may lose them.
//
//	dialer:    oneport.PacketStream, then frames: length (2, big-endian), packet
//	listener:  one byte for each frame of length 0
//
// That byte is a receipt. A proxy that has lost a connection swallows writes, so a dialer that gets no receipt dials again.

const (
	maxQueuedPackets = 64 // for one node
	maxFramedPacket  = 2 * maxSentPacket
	// maxInboundStreams bounds the streams of other nodes' packets, which nothing authenticates. The oldest is cut.
	maxInboundStreams = 1024
	// maxBriefStreams bounds a pod's sockets and dials while its envelopes get lost. memberlist's pings fall back to TCP.
	maxBriefStreams = 8
	// maxOpeningStreams bounds the brief streams that have no receipt yet. An overload delays all envelopes, and the
	// handshakes of brief streams would add to it. So a pod opens them no faster than other nodes answer.
	maxOpeningStreams = 2
)

// streamKind says how long an idle stream stays open.
type streamKind uint32

const (
	briefStream   streamKind = iota // from a pod to any other
	ringStream                      // to one of the few that forward its envelopes
	lastingStream                   // all others
)

// outbound holds the frames for one node.
type outbound struct {
	queue     chan []byte
	kind      atomic.Uint32 // the most lasting streamKind that was asked for
	confirmed atomic.Bool   // a receipt has arrived on the present stream
}

func (o *outbound) idleTime(t timing) time.Duration {
	switch streamKind(o.kind.Load()) {
	case briefStream:
		return t.receipt
	case ringStream:
		return 10 * t.receipt
	default:
		return t.keep
	}
}

// packetStreams sends and receives packets over streams.
type packetStreams struct {
	ctx     context.Context
	routes  *routes
	deliver func(packet []byte, from net.Addr) // it copies the packet
	work    sync.WaitGroup

	mu      sync.Mutex
	queues  map[netip.AddrPort]*outbound // each has a goroutine
	inbound []net.Conn                   // oldest first
}

// send queues a packet, or drops it. It does not block.
func (p *packetStreams) send(to netip.AddrPort, packet []byte, kind streamKind) {
	if len(packet) == 0 || len(packet) > maxFramedPacket {
		return
	}
	frame := append(binary.BigEndian.AppendUint16(make([]byte, 0, 4+len(packet)), uint16(len(packet))), packet...)
	p.mu.Lock()
	defer p.mu.Unlock()
	out, running := p.queues[to]
	if !running {
		if p.ctx.Err() != nil || !p.hasRoomLocked(kind) {
			return
		}
		out = &outbound{queue: make(chan []byte, maxQueuedPackets)}
		p.queues[to] = out
		p.work.Go(func() { p.carry(to, out) })
	}
	out.kind.Store(max(out.kind.Load(), uint32(kind)))
	select {
	case out.queue <- frame:
	default:
	}
}

func (p *packetStreams) hasRoomLocked(kind streamKind) bool {
	brief, opening := 0, 0
	for _, out := range p.queues {
		if streamKind(out.kind.Load()) == briefStream {
			brief++
			if !out.confirmed.Load() {
				opening++
			}
		}
	}
	hasBriefRoom := brief < maxBriefStreams && opening < maxOpeningStreams
	return len(p.queues) < defaultLimits.nodes && (kind != briefStream || hasBriefRoom)
}

// start runs f on a goroutine that wait waits for, unless the context has ended.
func (p *packetStreams) start(f func()) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.ctx.Err() == nil {
		p.work.Go(f)
	}
}

// carry empties a queue, over one stream after the other. It ends when a stream has ended and nothing waits.
func (p *packetStreams) carry(to netip.AddrPort, out *outbound) {
	for queue, more := out.queue, true; more; {
		if worked := p.stream(to, out); !worked {
			for len(queue) > 0 { // these are stale by now
				<-queue
			}
			_ = pace.Sleep(p.ctx, p.routes.timing.tick)
		}
		p.mu.Lock()
		if more = len(queue) > 0 && p.ctx.Err() == nil; !more {
			delete(p.queues, to)
		}
		p.mu.Unlock()
	}
}

// stream dials a node, and writes frames until the stream breaks or is idle. It reports whether a receipt has arrived.
func (p *packetStreams) stream(to netip.AddrPort, out *outbound) (worked bool) {
	timing := p.routes.timing
	out.confirmed.Store(false)
	dialing, cancel := context.WithTimeout(p.ctx, timing.contact)
	conn, err := p.routes.Dial(vnet.WithSmallSegments(dialing, true), to.String())
	cancel()
	if err != nil {
		return false
	}
	defer context.AfterFunc(p.ctx, func() { _ = conn.Close() })()
	broken := make(chan struct{})
	go func() {
		defer close(broken)
		for receipt := make([]byte, 1); ; out.confirmed.Store(true) {
			if _, err := io.ReadFull(conn, receipt); err != nil || conn.SetReadDeadline(time.Time{}) != nil {
				return
			}
		}
	}()
	writeFrames(conn, out, broken, timing)
	_ = conn.Close()
	<-broken
	return out.confirmed.Load()
}

// writeFrames asks for a receipt with the first frame, and then so rarely that at most one is outstanding.
func writeFrames(conn net.Conn, out *outbound, broken <-chan struct{}, timing timing) {
	idle := time.NewTimer(out.idleTime(timing))
	defer idle.Stop()
	for asked := (time.Time{}); ; idle.Reset(out.idleTime(timing)) {
		var frame []byte
		select {
		case frame = <-out.queue:
		case <-broken:
			return
		case <-idle.C:
			return
		}
		if asked.IsZero() {
			frame = slices.Insert(frame, 0, oneport.PacketStream)
		}
		now, setDeadline := time.Now(), conn.SetWriteDeadline
		if now.Sub(asked) >= 2*timing.receipt {
			frame, asked, setDeadline = append(frame, 0, 0), now, conn.SetDeadline
		}
		if setDeadline(now.Add(timing.receipt)) != nil {
			return
		}
		if _, err := conn.Write(frame); err != nil {
			return
		}
	}
}

// accept takes over an inbound stream.
func (p *packetStreams) accept(conn net.Conn) {
	var oldest net.Conn
	p.mu.Lock()
	if p.inbound = append(p.inbound, conn); len(p.inbound) > maxInboundStreams {
		oldest, p.inbound = p.inbound[0], p.inbound[1:]
	}
	p.mu.Unlock()
	if oldest != nil {
		_ = oldest.Close()
	}
	p.work.Go(func() {
		defer context.AfterFunc(p.ctx, func() { _ = conn.Close() })()
		_ = p.receive(conn) // the dialer notices the end, and dials again
		_ = conn.Close()
		p.mu.Lock()
		defer p.mu.Unlock()
		p.inbound = slices.DeleteFunc(p.inbound, func(c net.Conn) bool { return c == conn })
	})
}

// receive delivers a stream's packets. The first one must arrive within the deadline that the transport has set.
func (p *packetStreams) receive(conn net.Conn) error {
	in, buf := bufio.NewReaderSize(conn, 512), make([]byte, maxFramedPacket)
	if _, err := in.Discard(1); err != nil {
		return err
	}
	for {
		if _, err := io.ReadFull(in, buf[:2]); err != nil {
			return err
		}
		var err error
		switch size := int(binary.BigEndian.Uint16(buf)); {
		case size > maxFramedPacket:
			return ErrMalformed
		case size == 0:
			_, err = conn.Write(buf[:1])
		default:
			if _, err = io.ReadFull(in, buf[:size]); err == nil {
				p.deliver(buf[:size], conn.RemoteAddr())
				err = conn.SetDeadline(time.Now().Add(2 * p.routes.timing.keep))
			}
		}
		if err != nil {
			return err
		}
	}
}

// wait returns when all goroutines have ended, after the context has.
func (p *packetStreams) wait() {
	p.mu.Lock() // a send that has seen the context alive has started its goroutine by now
	clear(p.queues)
	p.mu.Unlock()
	p.work.Wait()
}
