package transport

import (
	"bytes"
	"context"
	"net"
	"slices"
	"sync"
	"time"

	"github.com/copycat-replication/copycat/internal/sys/pace"
	"github.com/copycat-replication/copycat/internal/sys/vnet"
)

// A link with an MTU black hole carries handshakes, pings and heartbeats, and loses every full-sized packet.
// So when a connection stalls (stalls.go), the transport sends a large probe on each path to the peer, and
// moves to the best one that returns it.

// remedy is what a route does about a link that loses large packets.
type remedy uint8

const (
	noRemedy  remedy = iota // the link is not known to lose them
	smallSegs               // connections use small TCP segments
	bypassed                // they go through a relay
	// suspended means that no path carries large packets. Then no messages are sent at all: heartbeats would
	// keep a leader in office that cannot replicate. Calls are still tried.
	suspended
)

// probe is the request of a fetch that the transport answers itself, with the same bytes. It exceeds a jumbo
// frame.
var probe = slices.Concat([]byte("\x07copycat probe"), make([]byte, 9<<10-16))

// carries reports whether the probe passes on a path.
func (p *peer) carries(ctx context.Context, on path) bool {
	if on.via == direct {
		ctx = vnet.WithSmallSegments(ctx, on.remedy == smallSegs)
	}
	c, err := p.t.connectAside(ctx, p, on.via, purposeFetch)
	if err != nil {
		return false
	}
	defer p.t.release(c.raw)
	if tcp, ok := c.raw.(*net.TCPConn); ok {
		_ = tcp.SetLinger(0) // an orderly close would wait behind the lost packets, on both sides
	}
	defer context.AfterFunc(ctx, func() { closeQuietly(c.raw) })()
	if c.write(appendFrame(nil, frameFetch, probe), p.t.cfg.StallTimeout) != nil {
		return false
	}
	for {
		f, err := c.next()
		if err != nil {
			return false
		}
		if f.kind != frameData {
			return true
		}
	}
}

// answerProbe reports whether a request was the probe, and has then answered it.
func (w *streamWriter) answerProbe(request []byte) bool {
	if !bytes.Equal(request, probe) {
		return false
	}
	if _, err := w.Write(request); err == nil {
		w.err = w.end(nil)
	}
	return true
}

// sized makes dials under ctx use the segment size of the peer's route, unless ctx has chosen one.
func (p *peer) sized(ctx context.Context) context.Context {
	if _, chosen := vnet.SmallSegments(ctx); chosen || p == nil {
		return ctx
	}
	now, _ := p.path()
	return vnet.WithSmallSegments(ctx, now.remedy == smallSegs)
}

// checkPaths starts to look for a path that carries large packets, unless tasks.go forbids that. It does not block.
func (p *peer) checkPaths() {
	if !p.ignoresSearch() {
		p.begin(&p.route.checks, 2*p.t.cfg.PingInterval, p.choosePath)
	}
}

// choosePath prefers the present path, then the direct link, then small segments, then a relay.
func (p *peer) choosePath() {
	t, began := p.t, time.Now()
	var probes sync.WaitGroup
	defer probes.Wait()
	ctx, cancel := context.WithTimeout(t.ctx, t.cfg.DialTimeout+4*p.patience())
	defer cancel()
	from, _ := p.path()
	paths := p.candidates(from)
	// race reports the indexes of the paths that pass. The first one has a head start, and mostly ends the check.
	race := func(paths []path) <-chan int {
		passed := make(chan int, len(paths))
		for i, on := range paths {
			probes.Go(func() {
				if (i == 0 || pace.Sleep(ctx, p.patience()/2) == nil) && p.carries(ctx, on) {
					passed <- i
				}
			})
		}
		return passed
	}

	best := -1
	for passed, overdue := race(paths), time.After(3*p.patience()); best < 0; {
		select {
		case best = <-passed:
		case <-overdue:
			if stop := (path{remedy: suspended}); p.onlyHeartbeatsPass() && p.switchTo(from, stop) {
				from = stop
			}
		case <-ctx.Done():
			return
		}
	}
	// The better paths get a second chance: an outage may have ended during the race.
	for passed, over := race(paths[:best]), time.After(p.patience()+2*time.Since(began)); best > 0 && over != nil; {
		select {
		case i := <-passed:
			best = min(best, i)
		case <-over:
			over = nil
		case <-ctx.Done():
			return
		}
	}
	cancel()
	if paths[best] != from {
		p.switchTo(from, paths[best])
	} else if pace.Sleep(t.ctx, p.patience()) == nil {
		p.closeStalled(began) // the path works, so the fault is these connections' own
	}
}

// candidates lists the paths to the peer, best first.
func (p *peer) candidates(present path) (paths []path) {
	if present.remedy != suspended {
		paths = append(paths, present)
	}
	others := []path{{}, {remedy: smallSegs}}
	for _, via := range p.relays() {
		others = append(others, path{via, bypassed})
	}
	for _, on := range others {
		if on != present && (on.via == direct || on.via != present.via) {
			paths = append(paths, on)
		}
	}
	return paths
}
