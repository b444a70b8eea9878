package transport

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"time"
)

// CheckInboundTLS returns why a transport with this configuration and without a Key cannot
// restrict inbound connections to its own CA, or nil if it can or the user's callbacks decide.
func CheckInboundTLS(c *tls.Config) error {
	switch {
	case verifiesItself(c) || c.ClientAuth == tls.RequireAndVerifyClientCert && (c.ClientCAs != nil || c.RootCAs != nil):
		return nil
	case c.RootCAs == nil:
		return errors.New("TLS has no RootCAs to verify other nodes against")
	case c.InsecureSkipVerify:
		return errors.New("TLS has InsecureSkipVerify set")
	case len(c.Certificates) == 0 && c.GetClientCertificate == nil:
		return errors.New("TLS has no client certificate, so none can be required of other nodes: set GetClientCertificate")
	}
	return nil
}

func verifiesItself(c *tls.Config) bool {
	return c.ClientAuth != tls.NoClientCert && (c.VerifyConnection != nil || c.VerifyPeerCertificate != nil)
}

// serverTLS returns the configuration for inbound connections. Where the user's would admit nodes
// from outside RootCAs, it verifies them against RootCAs. A shared key authenticates by itself.
func serverTLS(user *tls.Config, hasKey bool) *tls.Config {
	optional := hasKey || len(user.Certificates) == 0 && user.GetClientCertificate == nil
	c := authenticating(user, optional)
	if choose := user.GetConfigForClient; choose != nil {
		c.GetConfigForClient = func(hello *tls.ClientHelloInfo) (*tls.Config, error) {
			chosen, err := choose(hello)
			if chosen == nil || err != nil {
				return nil, err
			}
			// What the node trusts and presents when it dials is in the outer configuration.
			chosen = chosen.Clone()
			if chosen.RootCAs == nil {
				chosen.RootCAs = user.RootCAs
			}
			return authenticating(chosen, optional), nil
		}
	}
	return c
}

// withoutName returns the configuration for a handshake with a node that only dials out, and so has no name. Its chain
// is verified as if it had dialed, and the handshake that follows checks its node ID.
func withoutName(user *tls.Config) *tls.Config {
	if user.InsecureSkipVerify {
		return user
	}
	c := user.Clone()
	c.InsecureSkipVerify, c.VerifyPeerCertificate = true, nil
	c.VerifyConnection = func(s tls.ConnectionState) (err error) {
		s.VerifiedChains, err = verifyChain(s.PeerCertificates, user.RootCAs, user.Time)
		if err != nil && user.ClientCAs != nil {
			s.VerifiedChains, err = verifyChain(s.PeerCertificates, user.ClientCAs, user.Time)
		}
		if err != nil {
			return &tls.CertificateVerificationError{UnverifiedCertificates: s.PeerCertificates, Err: err}
		}
		if user.VerifyPeerCertificate != nil {
			var raw [][]byte
			for _, certificate := range s.PeerCertificates {
				raw = append(raw, certificate.Raw)
			}
			err = user.VerifyPeerCertificate(raw, s.VerifiedChains)
		}
		if err == nil && user.VerifyConnection != nil {
			err = user.VerifyConnection(s)
		}
		return err
	}
	return c
}

// verifyChain accepts the certificate of a client or of a server, under any name. now may be nil.
func verifyChain(presented []*x509.Certificate, roots *x509.CertPool, now func() time.Time) ([][]*x509.Certificate, error) {
	if len(presented) == 0 {
		return nil, errors.New("it has none")
	}
	opts := x509.VerifyOptions{
		Roots: roots, Intermediates: x509.NewCertPool(),
		KeyUsages: []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth, x509.ExtKeyUsageServerAuth},
	}
	if now != nil {
		opts.CurrentTime = now()
	}
	for _, intermediate := range presented[1:] {
		opts.Intermediates.AddCert(intermediate)
	}
	return presented[0].Verify(opts)
}

// authenticating returns a copy of c that verifies client certificates. With optional, it
// requires none that c does not.
func authenticating(c *tls.Config, optional bool) *tls.Config {
	c = c.Clone()
	c.Renegotiation = tls.RenegotiateNever
	c.SessionTicketsDisabled = true      // a resumed session could outlive its CA
	c.DynamicRecordSizingDisabled = true // see newCredentials
	if c.ClientCAs == nil && c.ClientAuth >= tls.VerifyClientCertIfGiven {
		c.ClientCAs = c.RootCAs // nil would mean the system's roots
	}
	if optional || c.ClientAuth == tls.RequireAndVerifyClientCert || verifiesItself(c) || c.RootCAs == nil || c.InsecureSkipVerify {
		return c
	}
	// RequireAndVerifyClientCert would refuse certificates without the clientAuth usage, which
	// this configuration has never needed.
	c.ClientAuth = tls.RequireAnyClientCert
	roots, now, next := c.RootCAs, c.Time, c.VerifyConnection
	c.VerifyPeerCertificate = nil // a server without ClientAuth never called it
	c.VerifyConnection = func(s tls.ConnectionState) error {
		if _, err := verifyChain(s.PeerCertificates, roots, now); err != nil {
			return fmt.Errorf("certificate of the connecting node: %w", err)
		}
		if next != nil {
			return next(s)
		}
		return nil
	}
	return c
}
