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
	// ConditionCertificateInvalid: a certificate in TLS.Certificates has expired or is not valid yet.
	ConditionCertificateInvalid ConditionKind = "certificate_invalid"
	// ConditionCertificateUnsuitable: other nodes will refuse this node's certificate, because it
	// lacks the node's name or the clientAuth usage.
	ConditionCertificateUnsuitable ConditionKind = "certificate_unsuitable"
	// ConditionUnauthenticated: TLS encrypts, but neither it nor a ClusterKey keeps outsiders away.
	ConditionUnauthenticated ConditionKind = "unauthenticated"
)

// certificateChains parses TLS.Certificates. One that cannot be parsed fails its first handshake, which says so.
func certificateChains(c *tls.Config) (chains [][]*x509.Certificate) {
	if c == nil {
		return nil
	}
	for _, pair := range c.Certificates {
		if chain, err := x509.ParseCertificates(slices.Concat(pair.Certificate...)); err == nil && len(chain) > 0 {
			chains = append(chains, chain)
		}
	}
	return chains
}

func (n *node) tlsConditions() (found []Condition) {
	c := n.cfg.TLS
	if c == nil {
		return nil
	}
	add := func(kind ConditionKind, severity Severity, cause error, remedy string) {
		if cause != nil {
			found = append(found, Condition{Kind: kind, Severity: severity, Cause: fmt.Errorf("%w: %w", ErrConfig, cause), Remedy: remedy})
		}
	}
	if len(n.cfg.ClusterKey) == 0 {
		add(ConditionUnauthenticated, SeverityWarning, transport.CheckInboundTLS(c), "set ClusterKey, or use certificates from a CA that is this cluster's alone, with that CA in RootCAs")
	}
	var invalid, unsuitable error
	for _, chain := range n.certificates {
		expired, refused := checkValidity(chain[0], time.Now()), checkSuitability(chain[0], c, n.cfg.Hostname)
		if expired == nil && refused == nil {
			return found // TLS can pick this one
		}
		invalid, unsuitable = cmp.Or(invalid, expired), cmp.Or(unsuitable, refused)
	}
	add(ConditionCertificateInvalid, SeverityCritical, invalid, "check this machine's clock, or renew the certificate and restart the node")
	add(ConditionCertificateUnsuitable, SeverityWarning, unsuitable, "issue a certificate with this node's Hostname as a SAN and the serverAuth and clientAuth usages")
	return found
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

// checkSuitability checks a certificate as a peer with the same configuration would.
func checkSuitability(leaf *x509.Certificate, c *tls.Config, hostname string) error {
	name := cmp.Or(c.ServerName, hostname)
	if err := leaf.VerifyHostname(name); err != nil && !c.InsecureSkipVerify {
		return fmt.Errorf("this node's certificate has no SAN for %q: %w", name, err)
	}
	allows := func(usage x509.ExtKeyUsage) bool {
		return len(leaf.ExtKeyUsage) == 0 || slices.Contains(leaf.ExtKeyUsage, usage) || slices.Contains(leaf.ExtKeyUsage, x509.ExtKeyUsageAny)
	}
	switch {
	case !allows(x509.ExtKeyUsageServerAuth) && !c.InsecureSkipVerify:
		return errors.New("this node's certificate lacks the serverAuth usage")
	case !allows(x509.ExtKeyUsageClientAuth) && c.ClientAuth >= tls.VerifyClientCertIfGiven && c.GetClientCertificate == nil:
		return errors.New("this node's certificate lacks the clientAuth usage")
	}
	return nil
}
