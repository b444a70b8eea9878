// Package certs finds the TLS certificates that a node presents, and checks them as its peers would.
package certs

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"net"
	"slices"
	"time"
)

// Interval is how often callbacks are asked for their certificates while those are sound.
const Interval = 10 * time.Second

// Own are the chains that this node presents, leaf first. TLS picks one from each list.
type Own struct {
	server, client [][]*x509.Certificate
	err            error // why the callbacks supplied none
}

// Expiry returns when the first of the certificates expires, or zero if there is none.
func (o *Own) Expiry() (end time.Time) {
	for _, c := range slices.Concat(slices.Concat(o.server, o.client)...) {
		if end.IsZero() || c.NotAfter.Before(end) {
			end = c.NotAfter
		}
	}
	return end
}

// Static returns the certificates of c, and whether that is all: if not, callbacks supply them.
func Static(c *tls.Config) (own *Own, all bool) {
	if c.GetCertificate != nil || c.GetClientCertificate != nil || c.GetConfigForClient != nil {
		return &Own{}, false
	}
	chains := parseChains(c.Certificates)
	return &Own{server: chains, client: chains}, true
}

// parseChains skips a chain that cannot be parsed. It fails its first handshake, which says so.
func parseChains(pairs []tls.Certificate) (chains [][]*x509.Certificate) {
	for _, pair := range pairs {
		if chain, err := x509.ParseCertificates(slices.Concat(pair.Certificate...)); err == nil && len(chain) > 0 {
			chains = append(chains, chain)
		}
	}
	return chains
}

// Presented runs a handshake with itself in memory, so that the callbacks get the arguments
// of a real one. Neither side verifies the other, and no data is sent.
func Presented(ctx context.Context, c *tls.Config, hostname string, ip net.IP) *Own {
	ctx, cancel := context.WithTimeout(ctx, Interval)
	defer cancel()
	accepted, dialed := net.Pipe()
	server := tls.Server(addressedPipe{accepted, ip}, presentingOnly(c))
	client := tls.Client(dialed, &tls.Config{
		Certificates: c.Certificates, GetClientCertificate: c.GetClientCertificate,
		ServerName: cmp.Or(c.ServerName, hostname), NextProtos: c.NextProtos, InsecureSkipVerify: true,
	})
	served := make(chan error, 1)
	go func() { served <- handshakeAndClose(ctx, server) }()
	clientErr, serverErr := handshakeAndClose(ctx, client), <-served
	own := &Own{err: cmp.Or(serverErr, clientErr)}
	if chain := client.ConnectionState().PeerCertificates; len(chain) > 0 {
		own.server, own.err = append(own.server, chain), cmp.Or(clientErr, serverErr) // the server's callback has succeeded
	}
	if chain := server.ConnectionState().PeerCertificates; len(chain) > 0 {
		own.client = append(own.client, chain)
	}
	return own
}

// presentingOnly returns a server configuration with the certificates of c and none of its checks.
func presentingOnly(c *tls.Config) *tls.Config {
	out := &tls.Config{
		Certificates: c.Certificates, GetCertificate: c.GetCertificate,
		ClientAuth: tls.RequestClientCert, ClientCAs: c.ClientCAs, SessionTicketsDisabled: true,
	}
	if c.GetConfigForClient != nil {
		out.GetConfigForClient = func(hello *tls.ClientHelloInfo) (*tls.Config, error) {
			chosen, err := c.GetConfigForClient(hello)
			if chosen == nil || err != nil {
				return nil, err
			}
			return presentingOnly(chosen), nil
		}
	}
	return out
}

func handshakeAndClose(ctx context.Context, c *tls.Conn) (err error) {
	defer func() {
		if p := recover(); p != nil {
			err = fmt.Errorf("panic: %v", p)
		}
		_ = c.NetConn().Close() // closing a pipe cannot fail
	}()
	return c.HandshakeContext(ctx)
}

// addressedPipe is a pipe with TCP addresses, by which a callback may choose its certificate.
type addressedPipe struct {
	net.Conn
	ip net.IP
}

// LocalAddr implements net.Conn.
func (p addressedPipe) LocalAddr() net.Addr { return &net.TCPAddr{IP: p.ip} }

// RemoteAddr implements net.Conn.
func (p addressedPipe) RemoteAddr() net.Addr { return p.LocalAddr() }
