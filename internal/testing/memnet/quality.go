package memnet

import (
	"cmp"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/cespare/xxhash/v2"

	"github.com/copycat-replication/copycat/internal/sys/vnet"
)

const (
	// fullSegment is the payload of a TCP packet on Ethernet.
	fullSegment          = 1460
	minRetransmitTimeout = 200 * time.Millisecond
)

// Quality is how badly one direction of a link works. The zero value is flawless.
type Quality struct {
	// MaxPayload is an MTU black hole: larger segments and datagrams vanish. A connection delivers nothing
	// past such a segment until the hole is gone.
	MaxPayload int
	// Segment is the payload of a full TCP packet. Default: that of Ethernet without jumbo frames.
	Segment int
	// Rate is the bytes per second of each connection.
	Rate int
	// Loss is the share of segments and datagrams that are lost. A segment is sent again after 200 ms, and then
	// after twice as long each time.
	Loss float64
	// NoDatagrams loses all datagrams.
	NoDatagrams bool
}

// SetQuality sets the quality of one direction.
func (n *Network) SetQuality(from, to string, q Quality) {
	n.change(from, to, func(l *linkState) { l.quality = q })
}

func (q Quality) loses(size int) bool { return q.MaxPayload > 0 && size > q.MaxPayload }

// dice decide which packets one direction of a link loses.
type dice struct {
	mu     sync.Mutex
	random *rand.Rand
}

func newDice(seed uint64, l link) *dice {
	return &dice{random: rand.New(rand.NewPCG(seed, xxhash.Sum64String(l.from+" "+l.to)))}
}

func (d *dice) drops(q Quality) bool {
	if q.Loss <= 0 {
		return false
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.random.Float64() < q.Loss
}

// RoundTrip returns what the kernel measures on an idle socket.
func (c *conn) RoundTrip() time.Duration {
	c.out.mu.Lock()
	defer c.out.mu.Unlock()
	return 2 * c.out.latency
}

// Packets returns what the kernel counts of a socket.
func (c *conn) Packets() (sent, retransmitted uint32) {
	c.out.mu.Lock()
	defer c.out.mu.Unlock()
	return c.out.packets, c.out.retransmits
}

// queueLocked copies b into the pipe. On a poor link it makes a chunk of each segment.
func (p *pipe) queueLocked(now time.Time, b []byte) {
	segment := len(b)
	if p.quality != (Quality{}) {
		if segment = cmp.Or(p.quality.Segment, fullSegment); p.small {
			segment = vnet.SmallSegment
		}
	}
	for b = append([]byte(nil), b...); len(b) > 0; b = b[min(segment, len(b)):] {
		data := b[:min(segment, len(b))]
		if p.arrivalLocked(now); p.quality.Rate > 0 {
			p.lastAt = p.lastAt.Add(time.Duration(len(data)) * time.Second / time.Duration(p.quality.Rate))
		}
		p.packets++
		for timeout := minRetransmitTimeout; p.dice.drops(p.quality); timeout *= 2 {
			p.packets, p.retransmits = p.packets+1, p.retransmits+1
			if again := now.Add(p.latency + 2*timeout - minRetransmitTimeout); again.After(p.lastAt) {
				p.lastAt = again
			}
		}
		p.chunks = append(p.chunks, chunk{p.lastAt, data, p.quality.loses(len(data))})
	}
}

// blockedLocked reports whether the next chunk is in a black hole.
func (p *pipe) blockedLocked() bool {
	return len(p.chunks) > 0 && p.chunks[0].lost && p.quality.MaxPayload > 0
}

// AcceptSmallSegments is called by vnet.AcceptSmallSegments.
func (l *listener) AcceptSmallSegments() { l.small.Store(true) }
