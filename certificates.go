package copycat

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

// certificateInterval is how often callbacks are asked for their certificates while those are sound.
const certificateInterval = 10 * time.Second

// ownCertificates are the chains that this node presents, leaf first. TLS picks one from each list.
type ownCertificates struct {
	server, client [][]*x509.Certificate
	err            error // why the callbacks supplied none
}

// expiry returns when the first of the certificates expires, or zero if there is none.
func (o *ownCertificates) expiry() (end time.Time) {
	for _, c := range slices.Concat(slices.Concat(o.server, o.client)...) {
		if end.IsZero() || c.NotAfter.Before(end) {
			end = c.NotAfter
		}
	}
	return end
}

// watchCertificates sets n.certificates, and keeps it current if callbacks supply them. Watching real
// handshakes would not do: connections outlive certificates, so a renewal would go unseen.
func (n *node) watchCertificates(ownAddress string) {
	c := cmp.Or(n.cfg.TLS, &tls.Config{})
	if c.GetCertificate == nil && c.GetClientCertificate == nil && c.GetConfigForClient == nil {
		chains := parseChains(c.Certificates)
		n.certificates.Store(&ownCertificates{server: chains, client: chains})
		return
	}
	n.certificates.Store(&ownCertificates{})
	var asked time.Time
	refresh := func() {
		if time.Since(asked) >= certificateInterval || len(n.certificateConditions()) > 0 {
			asked = time.Now()
			n.certificates.Store(presentedCertificates(n.ctx, c, n.cfg.Hostname, net.ParseIP(ownAddress)))
		}
	}
	first := make(chan struct{})
	n.monitor.running.Go(func() {
		refresh()
		close(first)
		n.repeat(nil, refresh)
	})
	select {
	case <-first:
	case <-time.After(monitorInterval): // a callback may wait for the program to finish starting
	}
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

// presentedCertificates runs a handshake with itself in memory, so that the callbacks get the arguments
// of a real one. Neither side verifies the other, and no data is sent.
func presentedCertificates(ctx context.Context, c *tls.Config, hostname string, ip net.IP) *ownCertificates {
	ctx, cancel := context.WithTimeout(ctx, certificateInterval)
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
	own := &ownCertificates{err: cmp.Or(serverErr, clientErr)}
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
