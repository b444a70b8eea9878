package nodeconfig

import (
	"cmp"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"sync/atomic"

	"github.com/copycat-replication/copycat/internal/node/config/setting"
	"github.com/copycat-replication/copycat/internal/node/creds/pki"
	"github.com/copycat-replication/copycat/security"
)

// loadTLS sets a configuration for mutual TLS, if any of its files is named. The node reloads them itself. The
// callbacks read the certificate again for a program that also uses the configuration elsewhere.
func (v *flagValues) loadTLS() error {
	f := &v.files
	if err := checkTLSPaths(*f); err != nil {
		return err
	}
	switch {
	case f.TLSDir != "":
		f.TLSCert = cmp.Or(f.TLSCert, filepath.Join(f.TLSDir, "tls.crt"))
		f.TLSKey = cmp.Or(f.TLSKey, filepath.Join(f.TLSDir, "tls.key"))
		f.TLSCA = cmp.Or(f.TLSCA, filepath.Join(f.TLSDir, "ca.crt"))
	case f.TLSCert == "" && f.TLSKey == "" && f.TLSCA == "":
		return nil
	case f.TLSCert == "" || f.TLSKey == "" || f.TLSCA == "":
		return errors.New("TLS needs -tls-dir, or all of -tls-cert, -tls-key and -tls-ca")
	}
	certFile, keyFile := f.TLSCert, f.TLSKey
	pair, err := readPair(certFile, keyFile)
	if err != nil {
		return err
	}
	authorities, err := setting.ReadFile(f.TLSCA)
	if err != nil {
		return fmt.Errorf("TLS CA %.256q: %w", f.TLSCA, err)
	}
	roots := x509.NewCertPool()
	if err := pki.AddCertificates(roots, authorities); err != nil { // an unusable entry does not stop a node, which reports it
		return fmt.Errorf("TLS CA %q: %w", f.TLSCA, err)
	}
	var last atomic.Pointer[tls.Certificate]
	last.Store(pair)
	current := func() *tls.Certificate {
		if pair, err := readPair(certFile, keyFile); err == nil { // midway through a renewal the two files do not match
			last.Store(pair)
		}
		return last.Load()
	}
	v.TLS = &tls.Config{
		RootCAs: roots, ClientCAs: roots, ClientAuth: tls.RequireAndVerifyClientCert,
		GetCertificate:       func(*tls.ClientHelloInfo) (*tls.Certificate, error) { return current(), nil },
		GetClientCertificate: func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return current(), nil },
	}
	return nil
}

// checkTLSPaths ignores the directory if all three files are named, because nothing is read from it then.
func checkTLSPaths(f security.Files) error {
	paths := []string{f.TLSCert, f.TLSKey, f.TLSCA}
	if slices.Contains(paths, "") {
		paths = append(paths, f.TLSDir)
	}
	for _, path := range paths {
		if err := setting.CheckPath(path); err != nil {
			return fmt.Errorf("TLS path %q: %w", path, err)
		}
	}
	return nil
}

func readPair(certFile, keyFile string) (*tls.Certificate, error) {
	cert, err := setting.ReadFile(certFile)
	if err != nil {
		return nil, fmt.Errorf("TLS certificate %.256q: %w", certFile, err)
	}
	key, err := setting.ReadFile(keyFile)
	if err != nil {
		return nil, fmt.Errorf("TLS key file for %.256q: %w", certFile, err)
	}
	return ParsePair(certFile, cert, key)
}

// ParsePair parses the certificate chain that was read from path, and its private key.
func ParsePair(path string, cert, key []byte) (*tls.Certificate, error) {
	if _, err := pki.ParseCertificates(cert); err != nil {
		return nil, fmt.Errorf("TLS certificate %q: %w", path, err)
	}
	pair, err := pki.KeyPair(cert, key)
	if err != nil {
		return nil, fmt.Errorf("TLS certificate %q and its key: %w", path, err)
	}
	return &pair, nil
}

// tlsFaults returns the contradictions in Config.TLS. Faults of the certificates themselves are
// health conditions, because they come and go while the node runs.
func tlsFaults(t *tls.Config) (faults []error) {
	if t == nil {
		return nil
	}
	if len(t.Certificates) == 0 && t.GetCertificate == nil && t.GetConfigForClient == nil {
		faults = append(faults, errors.New("TLS has no certificate: it serves both sides, and other nodes connect to this one"))
	}
	demands := t.ClientAuth == tls.RequireAnyClientCert || t.ClientAuth == tls.RequireAndVerifyClientCert
	if demands && len(t.Certificates) == 0 && t.GetClientCertificate == nil {
		faults = append(faults, errors.New("TLS asks other nodes for certificates, and has none to show them: GetCertificate and GetConfigForClient are for who accepts connections, set GetClientCertificate too"))
	}
	checksItself := t.GetConfigForClient != nil || t.ClientAuth != tls.NoClientCert && (t.VerifyConnection != nil || t.VerifyPeerCertificate != nil)
	if t.ClientCAs != nil && t.ClientAuth != tls.RequireAndVerifyClientCert && !checksItself {
		faults = append(faults, errors.New("TLS has ClientCAs, and does not require a certificate that they have signed: set ClientAuth to tls.RequireAndVerifyClientCert"))
	}
	return faults
}
