// Package anontls is TLS 1.3 that verifies neither side. It encrypts, and lets an ingress route by name. Its users
// authenticate their peers with the cluster key.
//
// The listener's certificate is random, and names nobody. One that was derived from the key would let any scanner test
// guesses against it.
//
// This TLS shares nothing with that of a node's certificates: not the configuration, and no session. The protocol that
// a hello offers by ALPN tells them apart.
package anontls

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

// Protocol is one use of this TLS.
type Protocol struct {
	Name   string        // for ALPN; a part of the wire format
	Curves []tls.CurveID // nil: the key exchanges that crypto/tls prefers
}

func (p Protocol) config() *tls.Config {
	return &tls.Config{
		MinVersion: tls.VersionTLS13, NextProtos: []string{p.Name}, CurvePreferences: p.Curves,
		SessionTicketsDisabled: true, DynamicRecordSizingDisabled: true,
	}
}

// certificate is made on first use, and lasts as long as the process.
var certificate = sync.OnceValues(func() (tls.Certificate, error) {
	public, private, err := ed25519.GenerateKey(rand.Reader)
	if err != nil {
		return tls.Certificate{}, err
	}
	template := &x509.Certificate{SerialNumber: big.NewInt(1)}
	der, err := x509.CreateCertificate(rand.Reader, template, template, public, private)
	return tls.Certificate{Certificate: [][]byte{der}, PrivateKey: private}, err
})

// Client runs the dialer's side of the handshake, with host as the server name. If that fails, the caller closes raw.
func (p Protocol) Client(ctx context.Context, raw net.Conn, host string) (*tls.Conn, error) {
	config := p.config()
	config.ServerName, config.InsecureSkipVerify = host, true
	c := tls.Client(raw, config)
	if err := c.HandshakeContext(ctx); err != nil {
		return nil, err
	}
	if c.ConnectionState().NegotiatedProtocol != p.Name {
		return nil, fmt.Errorf("the server does not speak %s", p.Name)
	}
	return c, nil
}

// Accept reads a TLS hello, within the deadline that the caller has set. If the hello offers the protocol, Accept
// completes the handshake. Otherwise it writes nothing, and returns no connection and no error, but the bytes that it has read.
func (p Protocol) Accept(raw net.Conn) (_ *tls.Conn, read []byte, _ error) {
	hello := &recorder{Conn: raw}
	c := tls.Server(hello, &tls.Config{GetConfigForClient: func(offer *tls.ClientHelloInfo) (*tls.Config, error) {
		if hello.matches = slices.Contains(offer.SupportedProtos, p.Name); !hello.matches {
			return nil, errors.ErrUnsupported
		}
		hello.read = nil
		own, err := certificate()
		config := p.config()
		config.Certificates = []tls.Certificate{own}
		return config, err
	}})
	switch err := c.Handshake(); {
	case !hello.matches:
		return nil, hello.read, nil
	case err != nil:
		return nil, nil, err
	}
	return c, nil, nil
}

// recorder keeps what is read and writes nothing, until the hello turns out to offer the protocol. crypto/tls
// bounds the hello.
type recorder struct {
	net.Conn
	read    []byte
	matches bool
}

// Read implements net.Conn.
func (r *recorder) Read(b []byte) (int, error) {
	n, err := r.Conn.Read(b)
	if !r.matches {
		r.read = append(r.read, b[:n]...)
	}
	return n, err
}

// Write implements net.Conn.
func (r *recorder) Write(b []byte) (int, error) {
	if !r.matches {
		return 0, errors.ErrUnsupported
	}
	return r.Conn.Write(b)
}
