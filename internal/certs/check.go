package certs

import (
	"cmp"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/copycat-replication/copycat/internal/nodeconfig"
)

// Check checks this node's certificates as a peer with the same configuration would.
func (o *Own) Check(cfg *nodeconfig.Config, now time.Time) (invalid, unsuitable error) {
	c := cfg.TLS
	invalid, unsuitable = checkChains(o.server, now, func(leaf *x509.Certificate) error { return checkAsServer(leaf, c, cfg.Hostname) })
	if c.ClientAuth != tls.NoClientCert || len(cfg.ClusterKey) == 0 || c.GetConfigForClient != nil { // else no peer asks for one
		expired, refused := checkChains(o.client, now, func(leaf *x509.Certificate) error { return checkAsClient(leaf, c) })
		invalid, unsuitable = cmp.Or(invalid, expired), cmp.Or(unsuitable, refused)
	}
	if o.err != nil {
		unsuitable = fmt.Errorf("a TLS callback supplies no usable certificate: %w", o.err)
	}
	return invalid, unsuitable
}

// checkChains returns the first fault of each kind, unless TLS can pick a chain without faults.
func checkChains(chains [][]*x509.Certificate, now time.Time, suits func(leaf *x509.Certificate) error) (invalid, unsuitable error) {
	for _, chain := range chains {
		expired, refused := checkValidity(chain, now), suits(chain[0])
		if expired == nil && refused == nil {
			return nil, nil
		}
		invalid, unsuitable = cmp.Or(invalid, expired), cmp.Or(unsuitable, refused)
	}
	return invalid, unsuitable
}

func checkValidity(chain []*x509.Certificate, now time.Time) error {
	for i, c := range chain {
		what := "this node's certificate"
		if i > 0 {
			what = fmt.Sprintf("the CA %q in this node's certificate chain", c.Subject.CommonName)
		}
		switch {
		case now.After(c.NotAfter):
			return fmt.Errorf("%s expired at %s", what, c.NotAfter.Format(time.RFC3339))
		case now.Before(c.NotBefore):
			return fmt.Errorf("%s is not valid before %s", what, c.NotBefore.Format(time.RFC3339))
		}
	}
	return nil
}

func checkAsServer(leaf *x509.Certificate, c *tls.Config, hostname string) error {
	if c.InsecureSkipVerify {
		return nil
	}
	name := cmp.Or(c.ServerName, hostname)
	if err := leaf.VerifyHostname(name); err != nil {
		return fmt.Errorf("this node's certificate has no SAN for %q: %w", name, err)
	}
	if !allowsUsage(leaf, x509.ExtKeyUsageServerAuth) {
		return errors.New("this node's certificate lacks the serverAuth usage")
	}
	return nil
}

func checkAsClient(leaf *x509.Certificate, c *tls.Config) error {
	if c.ClientAuth >= tls.VerifyClientCertIfGiven && !allowsUsage(leaf, x509.ExtKeyUsageClientAuth) {
		return errors.New("this node's certificate lacks the clientAuth usage")
	}
	return nil
}

func allowsUsage(leaf *x509.Certificate, usage x509.ExtKeyUsage) bool {
	return len(leaf.ExtKeyUsage) == 0 || slices.Contains(leaf.ExtKeyUsage, usage) || slices.Contains(leaf.ExtKeyUsage, x509.ExtKeyUsageAny)
}
