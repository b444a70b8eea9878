package copycat

import (
	"cmp"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/copycat-replication/copycat/transport"
)

// Conditions of Config.TLS. Their cause is ErrConfig.
const (
	// ConditionCertificateInvalid: this node's certificate has expired or is not valid yet.
	ConditionCertificateInvalid ConditionKind = "certificate_invalid"
	// ConditionCertificateUnsuitable: other nodes will refuse this node's certificate, because it
	// lacks the node's name or a usage; or a callback fails to supply one.
	ConditionCertificateUnsuitable ConditionKind = "certificate_unsuitable"
	// ConditionUnauthenticated: TLS encrypts, but neither it nor a ClusterKey keeps outsiders away.
	ConditionUnauthenticated ConditionKind = "unauthenticated"
)

func (n *node) tlsConditions() []Condition {
	if n.cfg.TLS == nil {
		return nil
	}
	found := n.certificateConditions()
	if len(n.cfg.ClusterKey) > 0 {
		return found
	}
	return append(found, tlsCondition(ConditionUnauthenticated, SeverityWarning, transport.CheckInboundTLS(n.cfg.TLS),
		"set ClusterKey, or use certificates from a CA that is this cluster's alone, with that CA in RootCAs")...)
}

// tlsCondition returns one condition, or none if cause is nil.
func tlsCondition(kind ConditionKind, severity Severity, cause error, remedy string) []Condition {
	if cause == nil {
		return nil
	}
	return []Condition{{Kind: kind, Severity: severity, Cause: fmt.Errorf("%w: %w", ErrConfig, cause), Remedy: remedy}}
}

// certificateConditions checks this node's certificates as a peer with the same configuration would.
func (n *node) certificateConditions() []Condition {
	c, own := n.cfg.TLS, n.certificates.Load()
	invalid, unsuitable := checkChains(own.server, func(leaf *x509.Certificate) error { return checkAsServer(leaf, c, n.cfg.Hostname) })
	if c.ClientAuth != tls.NoClientCert || len(n.cfg.ClusterKey) == 0 || c.GetConfigForClient != nil { // else no peer asks for one
		expired, refused := checkChains(own.client, func(leaf *x509.Certificate) error { return checkAsClient(leaf, c) })
		invalid, unsuitable = cmp.Or(invalid, expired), cmp.Or(unsuitable, refused)
	}
	if own.err != nil {
		unsuitable = fmt.Errorf("a TLS callback supplies no usable certificate: %w", own.err)
	}
	return slices.Concat(
		tlsCondition(ConditionCertificateInvalid, SeverityCritical, invalid, "check this machine's clock, or renew the certificate; restart the node unless a callback supplies it"),
		tlsCondition(ConditionCertificateUnsuitable, SeverityWarning, unsuitable, "supply a certificate with this node's Hostname as a SAN and the serverAuth and clientAuth usages"),
	)
}

// checkChains returns the first fault of each kind, unless TLS can pick a chain without faults.
func checkChains(chains [][]*x509.Certificate, suits func(leaf *x509.Certificate) error) (invalid, unsuitable error) {
	for _, chain := range chains {
		expired, refused := checkValidity(chain[0], time.Now()), suits(chain[0])
		if expired == nil && refused == nil {
			return nil, nil
		}
		invalid, unsuitable = cmp.Or(invalid, expired), cmp.Or(unsuitable, refused)
	}
	return invalid, unsuitable
}

func checkValidity(leaf *x509.Certificate, now time.Time) error {
	switch {
	case now.After(leaf.NotAfter):
		return fmt.Errorf("this node's certificate expired at %s", leaf.NotAfter.Format(time.RFC3339))
	case now.Before(leaf.NotBefore):
		return fmt.Errorf("this node's certificate is not valid before %s", leaf.NotBefore.Format(time.RFC3339))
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
