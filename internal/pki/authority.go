package pki

import (
	"crypto"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"errors"
	"fmt"
	"net"
	"time"
)

const (
	authorityLifetime = 10 * 365 * 24 * time.Hour
	clockSkew         = time.Hour // certificates are backdated for machines whose clock is behind
)

// pair is a certificate and its private key, in PEM.
type pair struct{ cert, key []byte }

type authority struct {
	cert *x509.Certificate
	key  crypto.PrivateKey
}

func newAuthority(now time.Time) (pair, error) {
	return sign(nil, &x509.Certificate{
		Subject:   pkix.Name{CommonName: "CopyCat cluster CA " + rand.Text()[:8]}, // tells two apart during a rotation
		NotBefore: now.Add(-clockSkew), NotAfter: now.Add(authorityLifetime),
		KeyUsage: x509.KeyUsageCertSign, IsCA: true, BasicConstraintsValid: true, MaxPathLenZero: true,
	})
}

func parseAuthority(p pair, now time.Time) (*authority, error) {
	parsed, err := tls.X509KeyPair(p.cert, p.key)
	if err != nil {
		return nil, err
	}
	cert, err := x509.ParseCertificate(parsed.Certificate[0])
	switch {
	case err != nil:
		return nil, err
	case !cert.IsCA:
		return nil, errors.New("not a CA certificate")
	case !now.Before(cert.NotAfter):
		return nil, fmt.Errorf("expired on %s", cert.NotAfter.Format(time.DateOnly))
	}
	return &authority{cert, parsed.PrivateKey}, nil
}

func (a *authority) issue(n Node, now, expiry time.Time) (pair, error) {
	template := &x509.Certificate{
		Subject:   pkix.Name{CommonName: n.Name},
		NotBefore: now.Add(-clockSkew), NotAfter: expiry,
		KeyUsage: x509.KeyUsageDigitalSignature, BasicConstraintsValid: true,
		ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth},
	}
	for _, host := range n.Hosts {
		if ip := net.ParseIP(host); ip != nil {
			template.IPAddresses = append(template.IPAddresses, ip)
		} else {
			template.DNSNames = append(template.DNSNames, host)
		}
	}
	return sign(a, template)
}

// sign certifies a new key. Without an authority the certificate is self-signed.
func sign(by *authority, template *x509.Certificate) (pair, error) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return pair{}, err
	}
	if by == nil {
		by = &authority{template, key}
	}
	cert, err := x509.CreateCertificate(rand.Reader, template, by.cert, key.Public(), by.key)
	if err != nil {
		return pair{}, err
	}
	private, err := x509.MarshalPKCS8PrivateKey(key)
	return pair{
		cert: pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: cert}),
		key:  pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: private}),
	}, err
}
