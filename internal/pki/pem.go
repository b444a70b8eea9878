package pki

import (
	"bytes"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
)

// ParseCertificates returns the certificates in PEM text, at least one. Unlike crypto/x509, it does not skip a
// block that is malformed or cut off. It skips comments, and blocks of other types.
func ParseCertificates(text []byte) (certs []*x509.Certificate, _ error) {
	begun := bytes.Count(text, []byte("-----BEGIN"))
	block, rest := pem.Decode(text)
	for ; block != nil; block, rest = pem.Decode(rest) {
		if begun--; block.Type != "CERTIFICATE" {
			continue
		}
		cert, err := x509.ParseCertificate(block.Bytes)
		if err != nil {
			return nil, fmt.Errorf("certificate %d: %w", len(certs)+1, err)
		}
		certs = append(certs, cert)
	}
	lastLine := rest[bytes.LastIndexByte(rest, '\n')+1:]
	switch {
	case begun > 0, len(lastLine) > 0 && bytes.HasPrefix([]byte("-----BEGIN"), lastLine), bytes.IndexByte(rest, 0) >= 0:
		return nil, errors.New("a PEM block is cut off or malformed")
	case len(certs) == 0:
		return nil, errors.New("the file holds no PEM certificate")
	}
	return certs, nil
}

func encodeCertificates(certs ...*x509.Certificate) (text []byte) {
	for _, c := range certs {
		text = append(text, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: c.Raw})...)
	}
	return text
}
