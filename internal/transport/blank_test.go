package transport

import (
	"errors"
	"io"
	"sync/atomic"
	"testing"
	"time"

	"github.com/copycat-replication/copycat/security"
)

// dialBlank returns node 1's peer for node 2, and a blank connection to it.
func (m *mesh) dialBlank() (*peer, blank) {
	m.Helper()
	began := time.Now()
	p, err := m.nodes[1].locate(nodeID(2))
	if err != nil {
		m.Fatal(err)
	}
	c, err := m.nodes[1].connectVia(m.Context(), p, direct, purposeFetch)
	if err != nil {
		m.Fatal(err)
	}
	return p, blank{conn: c, dialed: began}
}

func TestWhenABlankConnectionIsUsed(t *testing.T) {
	for name, c := range map[string]struct {
		change func(*mesh, *peer, *blank)
		use    purpose
		want   bool
	}{
		"for messages":      {use: purposeMessages, want: true},
		"for secured calls": {use: purposeSecuredCalls},
		"another path":      {use: purposeMessages, change: func(_ *mesh, _ *peer, b *blank) { b.on.via = nodeID(3) }},
		"an earlier process": {use: purposeMessages, change: func(m *mesh, p *peer, _ *blank) {
			if err := p.reportUp(remoteNode{incarnation: 2}); err != nil {
				m.Fatal(err)
			}
		}},
		"a revoked key": {use: purposeMessages, change: func(m *mesh, p *peer, _ *blank) {
			if err := p.t.ReplaceCredentials(security.Credentials{Key: []byte("another key, 16+"), TLS: p.t.cfg.TLS}); err != nil {
				m.Fatal(err)
			}
		}},
		"after a later connection":     {use: purposeMessages, change: func(m *mesh, _ *peer, _ *blank) { m.delivery(false) }},
		"after one of another purpose": {use: purposeMessages, change: func(m *mesh, _ *peer, _ *blank) { m.delivery(true) }, want: true},
	} {
		t.Run(name, func(t *testing.T) {
			inMesh(t, 2, nil, func(m *mesh) {
				p, b := m.dialBlank()
				if c.change != nil {
					c.change(m, p, &b)
				}
				p.keepBlank(b)
				if used := p.assignBlank(path{}, c.use) != nil; used != c.want {
					m.Errorf("used: %t", used)
				}
			})
		})
	}
}

func TestBadAssignmentClosesTheConnection(t *testing.T) {
	inMesh(t, 2, nil, func(m *mesh) {
		for _, body := range [][]byte{
			nil, {0}, {99}, {byte(purposeMessages), 0},
			{byte(purposeFetch)}, {byte(purposeOperator)}, {byte(purposeRelay)}, {byte(purposeSecuredCalls)},
		} {
			_, b := m.dialBlank()
			began := time.Now()
			if err := b.conn.write(appendFrame(nil, frameAssign, body), time.Second); err != nil {
				m.Fatal(err)
			}
			if _, err := b.conn.next(); !errors.Is(err, io.EOF) || time.Since(began) > 2*meshOneWay {
				m.Errorf("assignment %v: %v after %v", body, err, time.Since(began))
			}
		}
		m.expectNoPeerDown()
	})
}

// The assignment and a message are held up until the dialer has used another connection, and even that one has ended.
func TestLateAssignmentDeliversNothing(t *testing.T) {
	inMesh(t, 2, nil, func(m *mesh) {
		_, b := m.dialBlank()
		m.delivery(true)
		p := m.nodes[2].findPeer(nodeID(1))
		p.mu.Lock()
		for l := range p.links {
			if l.c.remote.purpose == purposeUrgent {
				closeQuietly(l.c.raw)
			}
		}
		p.mu.Unlock()
		time.Sleep(time.Second)

		queue := sendQueue{limit: 1 << 10, all: new(atomic.Int64)}
		queue.add(Message{Group: groupID(1), Payload: []byte("overtaken")})
		frames := packer{piece: 1 << 10}
		frames.take(&queue)
		if err := b.conn.write(frames.pack(appendFrame(nil, frameAssign, []byte{byte(purposeUrgent)})), time.Second); err != nil {
			m.Fatal(err)
		}
		if _, err := b.conn.next(); !errors.Is(err, io.EOF) || len(m.handlers[2].messages) > 0 {
			m.Errorf("%d messages were delivered, and the connection ended with %v", len(m.handlers[2].messages), err)
		}
	})
}
