package oneport

import (
	"context"
	"crypto/ed25519"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"math/big"
	"net"
	"slices"
	"sync"
)

// An ingress routes by the name in a TLS hello, so gossip to a name travels inside TLS. That TLS only routes. Neither
// side verifies the other, and the ClusterKey protects gossip as it does on a port of its own. Verification would
// fail for a service's name, which is in no certificate, and a node with a bad certificate would see all peers as down.
//
// It shares nothing with the transport's TLS: not the configuration, not the certificate, and no session. A hello
// that offers the protocol below never reaches the transport, and no other hello is answered here.

const protocol = "copycat-gossip"

// ErrNoGossip says that an address accepts connections, but no node's gossip answers there. A proxy without a
// running backend does that, and so does a port that expects TLS where none was used, or the reverse.
var ErrNoGossip = errors.New("the connection was accepted, but no node answered")

// routingTLS leaves out the post-quantum key exchange, which would triple the bytes of a push/pull.
func routingTLS() *tls.Config {
	return &tls.Config{
		MinVersion: tls.VersionTLS13, NextProtos: []string{protocol},
		CurvePreferences: []tls.CurveID{tls.X25519, tls.CurveP256}, SessionTicketsDisabled: true,
	}
}

// serverTLS has a certificate that names nobody. The process makes it on first use.
var serverTLS = sync.OnceValues(func() (*tls.Config, error) {
	public, private, err := ed25519.GenerateKey(rand.Reader)
	if err != nil {
		return nil, err
	}
	template := &x509.Certificate{SerialNumber: big.NewInt(1)}
	certificate, err := x509.CreateCertificate(rand.Reader, template, template, public, private)
	if err != nil {
		return nil, err
	}
	c := routingTLS()
	c.Certificates = []tls.Certificate{{Certificate: [][]byte{certificate}, PrivateKey: private}}
	return c, nil
})

// Route runs the dialer's side of gossip's TLS, with host as the server name. It closes raw if that fails.
func Route(ctx context.Context, raw net.Conn, host string) (net.Conn, error) {
	config := routingTLS()
	config.ServerName, config.InsecureSkipVerify = host, true
	c := tls.Client(raw, config)
	err := c.HandshakeContext(ctx)
	if err == nil && c.ConnectionState().NegotiatedProtocol != protocol {
		err = errors.New("the server does not gossip")
	}
	if err != nil {
		_ = raw.Close()
		return nil, fmt.Errorf("%w: TLS: %w", ErrNoGossip, err)
	}
	return Adopt(c), nil
}

// acceptRouted reads a TLS hello. If that is gossip's, it completes the handshake and returns the connection inside.
// Otherwise it returns c, rewound.
func acceptRouted(c *Conn) (_ *Conn, routed bool, _ error) {
	hello := &recorder{Conn: c}
	server := tls.Server(hello, &tls.Config{GetConfigForClient: func(offer *tls.ClientHelloInfo) (*tls.Config, error) {
		if hello.isGossip = slices.Contains(offer.SupportedProtos, protocol); !hello.isGossip {
			return nil, errors.ErrUnsupported
		}
		hello.read = nil
		return serverTLS()
	}})
	err := server.Handshake()
	if !hello.isGossip {
		c.unread = hello.read
		return c, false, nil
	}
	if err != nil {
		return nil, true, err
	}
	inner, err := peek(Adopt(server))
	return inner, true, err
}

// recorder keeps what is read and writes nothing, until the connection turns out to be gossip's. crypto/tls
// bounds the hello.
type recorder struct {
	net.Conn
	read     []byte
	isGossip bool
}

// Read implements net.Conn.
func (r *recorder) Read(b []byte) (int, error) {
	n, err := r.Conn.Read(b)
	if !r.isGossip {
		r.read = append(r.read, b[:n]...)
	}
	return n, err
}

// Write implements net.Conn.
func (r *recorder) Write(b []byte) (int, error) {
	if !r.isGossip {
		return 0, errors.ErrUnsupported
	}
	return r.Conn.Write(b)
}
