package remote

import (
	"crypto/ed25519"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"fmt"
	"net/netip"
	"time"
)

// Credentials protect the nodes of one run. All of them share the certificate, and nothing is written to a disk.
type Credentials struct {
	ClusterKey  []byte
	Certificate []byte // self-signed, in DER
	Key         ed25519.PrivateKey
}

// NewCredentials generates credentials for the nodes at these addresses.
func NewCredentials(addresses []netip.Addr) (*Credentials, error) {
	public, private, err := ed25519.GenerateKey(nil)
	if err != nil {
		return nil, err
	}
	template := &x509.Certificate{
		Subject: pkix.Name{CommonName: "CopyCat bench"},
		// A host's clock may be far off, and the key is forgotten after the run.
		NotBefore: time.Unix(0, 0), NotAfter: time.Now().AddDate(100, 0, 0),
		KeyUsage: x509.KeyUsageDigitalSignature | x509.KeyUsageCertSign, IsCA: true, BasicConstraintsValid: true,
		ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth},
	}
	for _, a := range addresses {
		template.IPAddresses = append(template.IPAddresses, a.AsSlice())
	}
	c := &Credentials{ClusterKey: make([]byte, 32), Key: private}
	_, _ = rand.Read(c.ClusterKey) // it never fails
	c.Certificate, err = x509.CreateCertificate(rand.Reader, template, template, public, private)
	return c, err
}

// TLS returns a configuration for both ends of a connection, which trusts only the shared certificate.
func (c *Credentials) TLS() (*tls.Config, error) {
	leaf, err := x509.ParseCertificate(c.Certificate)
	if err != nil {
		return nil, fmt.Errorf("credentials: %w", err)
	}
	trusted := x509.NewCertPool()
	trusted.AddCert(leaf)
	return &tls.Config{
		Certificates: []tls.Certificate{{Certificate: [][]byte{c.Certificate}, PrivateKey: c.Key, Leaf: leaf}},
		RootCAs:      trusted, ClientCAs: trusted, ClientAuth: tls.RequireAndVerifyClientCert, MinVersion: tls.VersionTLS13,
	}, nil
}
