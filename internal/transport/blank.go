package transport

import (
	"fmt"
	"slices"
	"time"

	"github.com/copycat-replication/copycat/internal/sys/pace"
)

// A blank connection has finished its handshake, and has no purpose yet. A node dials one to find out whether a path
// works. If the node then needs a connection on that path, it assigns the purpose with the first frame, and saves a
// second handshake.
//
// The handshake is that of a fetch, which every listener accepts. So a blank connection replaces nothing at the
// listener, and closing it reports nothing on either side.
//
// Messages keep their order across connections because the listener ranks those of one purpose by when it accepted
// them, and an assignment may arrive late. So a blank connection only succeeds one that stood before it was dialed.

// blankLifetime is for how many ping intervals a blank connection waits for a purpose. It may hold a relay's tunnel.
const blankLifetime = 2

// blank is such a connection, with where and when its dial began.
type blank struct {
	conn   *conn
	on     path
	dialed time.Time
}

// assignable reports whether a blank connection can get this purpose.
func (p purpose) assignable() bool {
	switch p {
	case purposeUrgent, purposeMessages, purposeCalls, purposeControl:
		return true
	default:
		return false
	}
}

// keepBlank takes over a blank connection. The next dial on that path uses it.
func (p *peer) keepBlank(kept blank) {
	c := kept.conn
	p.mu.Lock()
	p.blanks = append(p.blanks, kept)
	p.mu.Unlock()
	p.t.spawn(func() { // if the transport is closed, so is the connection
		_ = pace.Sleep(p.t.ctx, blankLifetime*p.t.cfg.PingInterval)
		if unused := p.removeBlank(func(b blank) bool { return b.conn == c }); unused != nil {
			p.t.release(unused.raw)
		}
	})
}

// removeBlank returns the first blank connection that matches, or nil. The caller owns it. matches runs under p.mu.
func (p *peer) removeBlank(matches func(blank) bool) *conn {
	p.mu.Lock()
	defer p.mu.Unlock()
	i := slices.IndexFunc(p.blanks, matches)
	if i < 0 {
		return nil
	}
	c := p.blanks[i].conn
	p.blanks = slices.Delete(p.blanks, i, i+1)
	return c
}

// assignBlank gives a purpose to a blank connection on a path, and returns it. It returns nil if there is none.
func (p *peer) assignBlank(on path, use purpose) *conn {
	if !use.assignable() {
		return nil
	}
	c := p.removeBlank(func(b blank) bool { return b.on == on && b.dialed.After(p.lastDialed[use]) })
	if c == nil {
		return nil
	}
	if p.outdated(c) || c.assign(use, p.t.cfg.StallTimeout) != nil {
		p.t.release(c.raw)
		return nil
	}
	return c
}

func (c *conn) assign(use purpose, stall time.Duration) error {
	c.remote.purpose = use
	if err := c.write(appendFrame(nil, frameAssign, []byte{byte(use)}), stall); err != nil {
		return err
	}
	return c.SetWriteDeadline(time.Time{})
}

// parseAssign returns the purpose in the body of a frameAssign.
func parseAssign(body []byte) (purpose, error) {
	if len(body) != 1 || !purpose(body[0]).assignable() {
		return 0, fmt.Errorf("%w: an assignment of %d bytes names no purpose that can be assigned", ErrMalformed, len(body))
	}
	return purpose(body[0]), nil
}
