package pki

import (
	"bytes"
	"cmp"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"strings"

	"github.com/copycat-replication/copycat/internal/text/usertext"
)

// ParseCertificates returns the certificates in PEM text, at least one. Unlike crypto/x509, it does not skip a
// block that is malformed or cut off. It skips comments, and blocks of other types.
func ParseCertificates(text []byte) (certs []*x509.Certificate, _ error) {
	text = tidy(text)
	var other string // the type of a block that is no certificate
	begun := bytes.Count(text, []byte("-----BEGIN"))
	block, rest := pem.Decode(text)
	for ; block != nil; block, rest = pem.Decode(rest) {
		if begun--; block.Type != "CERTIFICATE" {
			other = block.Type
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
		return nil, errors.New("the file holds no PEM certificate" + instead(text, other))
	}
	return certs, nil
}

// AddCertificates adds the usable certificates in PEM text to a pool. It fails only if there is none.
func AddCertificates(pool *x509.CertPool, text []byte) error {
	if pool.AppendCertsFromPEM(tidy(text)) {
		return nil
	}
	_, err := ParseCertificates(text)
	return cmp.Or(err, errors.New("the file holds no PEM certificate"))
}

// KeyPair is tls.X509KeyPair, with errors that say what an unusable key file is.
func KeyPair(cert, key []byte) (tls.Certificate, error) {
	key = tidy(key)
	pair, err := tls.X509KeyPair(tidy(cert), key)
	if err == nil {
		return pair, nil
	}
	var other string
	for block, rest := pem.Decode(key); block != nil; block, rest = pem.Decode(rest) {
		switch other = block.Type; {
		case other == "ENCRYPTED PRIVATE KEY", strings.Contains(block.Headers["Proc-Type"], "ENCRYPTED"):
			return pair, errors.New("the private key is encrypted with a passphrase; decrypt it with openssl pkey")
		case other == "OPENSSH PRIVATE KEY":
			return pair, errors.New("the private key is in OpenSSH's format, not a TLS key")
		case strings.HasSuffix(other, "PRIVATE KEY"):
			return pair, cmp.Or(misordered(cert, key), err)
		}
	}
	if other == "" && bytes.Contains(key, []byte("-----BEGIN")) {
		return pair, errors.New("the PEM block of the private key is cut off or malformed")
	}
	return pair, errors.New("the key file holds no PEM private key" + instead(key, other))
}

// misordered returns an error if the key belongs to a certificate other than the first of a chain.
func misordered(chain, key []byte) error {
	certs, _ := ParseCertificates(chain) // without any, the caller's error stands
	for i := 1; i < len(certs); i++ {
		if _, err := tls.X509KeyPair(encodeCertificates(certs[i]), key); err == nil {
			return fmt.Errorf("the chain is in the wrong order: the private key belongs to certificate %d of %d; "+
				"put that one first, and its issuers after it", i+1, len(certs))
		}
	}
	return nil
}

// instead continues an error about a file that lacks a PEM block. other is the type of one that it has.
func instead(text []byte, other string) string {
	switch {
	case other != "":
		return ", but a " + usertext.Quote(other)
	case bytes.HasPrefix(bytes.TrimSpace(text), []byte("LS0tLS1CRUdJT")):
		return "; it is PEM in base64, as in a Kubernetes Secret: decode it with base64 -d"
	}
	return ""
}

// rejoined undoes what happens to PEM in JSON and variables, and in files that are joined without a final line feed.
var rejoined = strings.NewReplacer(`\r\n`, "\n", `\n`, "\n", "----------BEGIN", "-----\n-----BEGIN", "\u200b", "")

// tidy also removes the indentation that PEM has in YAML, and in which encoding/pem finds no block.
func tidy(text []byte) (tidied []byte) {
	for i, line := range strings.Split(rejoined.Replace(string(text)), "\n") {
		if i > 0 {
			tidied = append(tidied, '\n')
		}
		tidied = append(tidied, strings.TrimSpace(line)...)
	}
	return tidied
}

func encodeCertificates(certs ...*x509.Certificate) (text []byte) {
	for _, c := range certs {
		text = append(text, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: c.Raw})...)
	}
	return text
}
