package transport

import (
	"bytes"
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/sys/anontls"
	"github.com/copycat-replication/copycat/security"
)

// A dialer that has a key and uses no certificates runs its handshake inside TLS that verifies neither side. The proofs
// of the key cover that session (bind), so they fail if anyone sits between the two ends.
//
// A dialer never falls back to clear text, because anyone on the path can fake a refusal of this TLS.

// keyTLS keeps the post-quantum key exchange, because it is what protects a recording of the data.
var keyTLS = anontls.Protocol{Name: "copycat-key"}

// startTLS runs the dialer's side of the TLS that its credentials call for, and returns raw if that is none. address
// has the server's name.
func (me *identity) startTLS(ctx context.Context, raw net.Conn, address string, target id.Node, readSize int) (net.Conn, error) {
	certified := me.tls != nil
	if !certified && len(me.key) == 0 {
		return raw, nil
	}
	host, _, _ := net.SplitHostPort(address)
	under := newRecordBuffer(raw, readSize)
	var c *tls.Conn
	var err error
	if certified {
		c = tls.Client(under, clientTLS(me.tls, host))
		err = c.HandshakeContext(ctx)
	} else {
		c, err = keyTLS.Client(ctx, under, host)
	}
	switch {
	case err == nil:
		return me.bind(newTLSConn(c, under, certified))
	case !certified && ctx.Err() == nil && IsRejection(tlsError{err}):
		return nil, cmp.Or(me.explainPlain(under.plain, target), fmt.Errorf("%w: %w", ErrKeyAlone, tlsError{err}))
	}
	return nil, tlsError{err}
}

// explainPlain says why a node has answered keyTLS with a refusal in clear text: it is too old, or has no key. The
// refusal names that node, which need not be the target. The result is nil for any other answer.
func (me *identity) explainPlain(answer []byte, target id.Node) error {
	record, err := readRecord(bytes.NewReader(answer))
	if errors.Is(err, ErrOlderVersion) {
		return err
	}
	switch r, err := parseRefusal(record.body); {
	case err != nil, target.IsZero(): // an operator has no target
		return nil
	case r.cluster != me.cluster && !r.cluster.IsZero():
		return wrongCluster(me.cluster, r.cluster)
	case r.node != target:
		return wrongNode(target, r.node)
	case r.cluster.IsZero():
		return fmt.Errorf("%w: says node %s", ErrNotReady, target)
	}
	return fmt.Errorf("%w: node %s has none", ErrBadKey, target)
}

func clientTLS(cfg *tls.Config, host string) *tls.Config {
	if cfg.ServerName != "" {
		return cfg
	}
	if host == "" {
		return withoutName(cfg)
	}
	cfg = cfg.Clone()
	cfg.ServerName = host
	return cfg
}

// acceptTLS runs the listener's side of the TLS that the dialer begins, if the node's posture accepts that kind. What
// it returns otherwise repeats the bytes that were read. The caller has set a deadline.
func (t *Transport) acceptTLS(me *identity, raw net.Conn) (net.Conn, error) {
	certificates := t.cfg.Security.TLS
	raw, beginsTLS, err := sniff(raw)
	if err != nil || !beginsTLS && certificates != security.Required {
		return raw, err
	}
	under := newRecordBuffer(raw, readBuffer)
	var rewound net.Conn = under
	if len(me.key) > 0 && certificates != security.Required {
		c, read, err := keyTLS.Accept(under)
		if err != nil {
			return nil, tlsError{err}
		}
		if c != nil {
			return me.bind(newTLSConn(c, under, false))
		}
		rewound = &sniffed{under, read}
	}
	if certificates == security.Off {
		return rewound, nil // the handshake refuses it, which tells the dialer that a node is here
	}
	c := tls.Server(rewound, me.credentials.inbound)
	ctx, cancel := context.WithTimeout(t.ctx, t.cfg.HandshakeTimeout) // for the user's callbacks, which no deadline reaches
	defer cancel()
	if err := c.HandshakeContext(ctx); err != nil {
		return nil, tlsError{err}
	}
	return me.bind(newTLSConn(c, under, true))
}

// bind makes the proofs of the key cover bytes that only the two ends of a TLS session know, so that a proof
// cannot be relayed from another session. It returns c.
func (me *identity) bind(c *tlsConn) (_ net.Conn, err error) {
	state := c.ConnectionState()
	if me.binding, err = state.ExportKeyingMaterial("EXPORTER-copycat-transport", nil, 32); err != nil {
		return nil, fmt.Errorf("TLS: %w", err)
	}
	return c, nil
}

// tlsHandshakeRecord is the first byte of a TLS connection. That of a plain one belongs to recordMagic.
const tlsHandshakeRecord = 0x16

// sniff reports whether an inbound connection begins with TLS. The returned connection repeats the byte that was read.
func sniff(raw net.Conn) (_ net.Conn, isTLS bool, _ error) {
	first := make([]byte, 1)
	if n, err := raw.Read(first); n == 0 {
		return nil, false, fmt.Errorf("read handshake: %w", err)
	}
	return &sniffed{raw, first}, first[0] == tlsHandshakeRecord, nil
}

type sniffed struct {
	net.Conn
	unread []byte
}

func (s *sniffed) Read(b []byte) (int, error) {
	if len(s.unread) == 0 {
		return s.Conn.Read(b)
	}
	n := copy(b, s.unread)
	s.unread = s.unread[n:]
	return n, nil
}
