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
)

// packetStreams sends and receives packets over streams.
type packetStreams struct {
	ctx     context.Context
	routes  *routes
	deliver func(packet []byte, from net.Addr) // it copies the packet
	work    sync.WaitGroup

	mu      sync.Mutex
	queues  map[netip.AddrPort]chan []byte // of frames; each has a goroutine
	inbound []net.Conn                     // oldest first
}

// send queues a packet, or drops it. It does not block.
func (p *packetStreams) send(to netip.AddrPort, packet []byte) {
	if len(packet) == 0 || len(packet) > maxFramedPacket {
		return
	}
	frame := append(binary.BigEndian.AppendUint16(make([]byte, 0, 4+len(packet)), uint16(len(packet))), packet...)
	p.mu.Lock()
	defer p.mu.Unlock()
	queue, running := p.queues[to]
	if !running {
		if p.ctx.Err() != nil || len(p.queues) >= defaultLimits.nodes {
			return
		}
		queue = make(chan []byte, maxQueuedPackets)
		p.queues[to] = queue
		p.work.Go(func() { p.carry(to, queue) })
	}
	select {
	case queue <- frame:
	default:
	}
}

// carry empties a queue, over one stream after the other. It ends when a stream has ended and nothing waits.
func (p *packetStreams) carry(to netip.AddrPort, queue chan []byte) {
	for more := true; more; {
		if worked := p.stream(to, queue); !worked {
			for len(queue) > 0 { // these are stale by now
				<-queue
			}
			select {
			case <-time.After(p.routes.timing.tick):
			case <-p.ctx.Done():
			}
		}
		p.mu.Lock()
		if more = len(queue) > 0 && p.ctx.Err() == nil; !more {
			delete(p.queues, to)
		}
		p.mu.Unlock()
	}
}

// stream dials a node, and writes frames until the stream breaks or is idle. It reports whether a receipt has arrived.
func (p *packetStreams) stream(to netip.AddrPort, queue <-chan []byte) (worked bool) {
	timing := p.routes.timing
	dialing, cancel := context.WithTimeout(p.ctx, timing.contact)
	conn, err := p.routes.Dial(vnet.WithSmallSegments(dialing, true), to.String())
	cancel()
	if err != nil {
		return false
	}
	defer context.AfterFunc(p.ctx, func() { _ = conn.Close() })()
	var confirmed atomic.Bool
	broken := make(chan struct{})
	go func() {
		defer close(broken)
		for receipt := make([]byte, 1); ; confirmed.Store(true) {
			if _, err := io.ReadFull(conn, receipt); err != nil || conn.SetReadDeadline(time.Time{}) != nil {
				return
			}
		}
	}()
	writeFrames(conn, queue, broken, timing)
	_ = conn.Close()
	<-broken
	return confirmed.Load()
}

// writeFrames asks for a receipt with the first frame, and then so rarely that at most one is outstanding.
func writeFrames(conn net.Conn, queue <-chan []byte, broken <-chan struct{}, timing timing) {
	idle := time.NewTimer(timing.keep)
	defer idle.Stop()
	for asked := (time.Time{}); ; idle.Reset(timing.keep) {
		var frame []byte
		select {
		case frame = <-queue:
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
