package transport

import (
	"bytes"
	"cmp"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/copycat-replication/copycat/security"
)

// errRevoked ends a connection whose key or CA this node no longer accepts.
var errRevoked = errors.New("the credentials of the connection have been revoked")

// credentials are what new connections use. They are immutable.
type credentials struct {
	key               []byte
	otherKeys         [][]byte
	outbound, inbound *tls.Config // nil without TLS
}

func newCredentials(c security.Credentials, posture security.Posture) *credentials {
	out := &credentials{key: c.Key, otherKeys: c.OtherKeys}
	if c.TLS != nil {
		out.outbound = c.TLS.Clone()
		out.outbound.Renegotiation = tls.RenegotiateNever // any other value disables the channel binding
		out.outbound.MinVersion = cmp.Or(c.TLS.MinVersion, tls.VersionTLS13)
		out.outbound.ClientSessionCache = nil           // a resumed session could outlive its CA
		out.outbound.DynamicRecordSizingDisabled = true // or the probe of blackhole.go would never fill a jumbo frame
		out.inbound = serverTLS(out.outbound, posture.Key == security.Required)
	}
	return out
}

// ReplaceCredentials makes new connections use c, which the caller must not change afterwards. It closes the
// connections, inbound and outbound, that were authenticated by a key or CA that c lacks. It cannot turn the
// key or TLS on or off.
func (t *Transport) ReplaceCredentials(c security.Credentials) error {
	cfg := t.cfg
	cfg.Key, cfg.OtherKeys, cfg.TLS = c.Key, c.OtherKeys, c.TLS
	if err := cfg.validate(); err != nil {
		return err
	}
	if (len(c.Key) == 0) != (len(t.cfg.Key) == 0) || (c.TLS == nil) != (t.cfg.TLS == nil) {
		return errors.New("transport configuration: only a restart turns the key or TLS on or off")
	}
	next := newCredentials(c, t.cfg.Security)
	t.mu.Lock()
	t.credentials.Store(next)
	conns := maps.Clone(t.conns)
	t.mu.Unlock()
	for raw, proof := range conns {
		if proof.revokedBy(next) {
			closeQuietly(raw)
		}
	}
	t.resumeSearches()
	return nil
}

// evidence is how the other side of a connection was authenticated. It is immutable.
type evidence struct {
	under   *credentials
	key     []byte              // nil: none was proven
	chain   []*x509.Certificate // as presented
	at      time.Time
	inbound bool
	relay   *evidence // of the connection that carries this one
}

// authenticated records how a finished handshake authenticated c. It fails if the credentials were revoked
// during the handshake.
func (t *Transport) authenticated(c *conn, me *identity, inbound bool) error {
	e := &evidence{under: me.credentials, key: me.proven, at: time.Now(), inbound: inbound}
	certified := isCertified(c.Conn)
	if certified {
		e.chain = c.Conn.(*tlsConn).ConnectionState().PeerCertificates
	}
	if outer, ok := c.raw.(tunnel); ok {
		e.relay = outer.evidence
	}
	lacksKey, lacksCertificate := len(e.under.key) > 0 && e.key == nil, e.under.outbound != nil && !certified
	c.evidence, c.plain = e, lacksKey || lacksCertificate
	t.mu.Lock()
	if _, tracked := t.conns[c.raw]; tracked {
		t.conns[c.raw] = e
	}
	t.mu.Unlock()
	if e.revokedBy(t.credentials.Load()) {
		return errRevoked
	}
	return nil
}

// revokedBy reports whether next lacks the key or the CA. e is nil during the handshake.
func (e *evidence) revokedBy(next *credentials) bool {
	switch {
	case e == nil:
		return false
	case e.relay.revokedBy(next):
		return true
	case e.under == next:
		return false
	case e.key != nil && !bytes.Equal(e.key, next.key) && !slices.ContainsFunc(next.otherKeys, func(k []byte) bool { return bytes.Equal(k, e.key) }):
		return true
	case len(e.chain) == 0:
		return false
	}
	before, after := e.roots(e.under), e.roots(next)
	return !before.Equal(after) && !e.chainsTo(after) && e.chainsTo(before) // else the program's callbacks have verified it
}

func (e *evidence) roots(c *credentials) *x509.CertPool {
	if e.inbound {
		return cmp.Or(c.inbound.ClientCAs, c.inbound.RootCAs)
	}
	return c.outbound.RootCAs
}

// chainsTo also verifies as of the handshake, because expiry alone ends no connection.
func (e *evidence) chainsTo(roots *x509.CertPool) bool {
	opts := x509.VerifyOptions{Roots: roots, Intermediates: x509.NewCertPool(), KeyUsages: []x509.ExtKeyUsage{x509.ExtKeyUsageAny}}
	for _, c := range e.chain[1:] {
		opts.Intermediates.AddCert(c)
	}
	return slices.ContainsFunc([]time.Time{e.at, time.Now()}, func(at time.Time) bool {
		opts.CurrentTime = at
		_, err := e.chain[0].Verify(opts)
		return err == nil
	})
}
