package nodeconfig

import (
	"cmp"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"path/filepath"
	"sync/atomic"

	"github.com/copycat-replication/copycat/internal/setting"
)

// tlsFiles are the paths of the -tls flags. dir supplies those that are not given.
type tlsFiles struct{ dir, cert, key, ca string }

// load returns a configuration for mutual TLS. Each handshake reads the certificate and its key
// again, so that a renewal needs no restart.
func (f tlsFiles) load() (*tls.Config, error) {
	if f.dir != "" {
		f.cert = cmp.Or(f.cert, filepath.Join(f.dir, "tls.crt"))
		f.key = cmp.Or(f.key, filepath.Join(f.dir, "tls.key"))
		f.ca = cmp.Or(f.ca, filepath.Join(f.dir, "ca.crt"))
	}
	if f.cert == "" || f.key == "" || f.ca == "" {
		return nil, errors.New("TLS needs -tls-dir, or all of -tls-cert, -tls-key and -tls-ca")
	}
	pair, err := f.readPair()
	if err != nil {
		return nil, err
	}
	authorities, err := setting.ReadFile(f.ca)
	if err != nil {
		return nil, fmt.Errorf("TLS CA %q: %w", f.ca, err)
	}
	roots := x509.NewCertPool()
	if !roots.AppendCertsFromPEM(authorities) {
		return nil, fmt.Errorf("TLS CA %q holds no PEM certificate", f.ca)
	}
	var last atomic.Pointer[tls.Certificate]
	last.Store(pair)
	current := func() *tls.Certificate {
		if pair, err := f.readPair(); err == nil { // midway through a renewal the two files do not match
			last.Store(pair)
		}
		return last.Load()
	}
	return &tls.Config{
		RootCAs: roots, ClientCAs: roots, ClientAuth: tls.RequireAndVerifyClientCert,
		GetCertificate:       func(*tls.ClientHelloInfo) (*tls.Certificate, error) { return current(), nil },
		GetClientCertificate: func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return current(), nil },
	}, nil
}

func (f tlsFiles) readPair() (*tls.Certificate, error) {
	cert, err := setting.ReadFile(f.cert)
	if err != nil {
		return nil, fmt.Errorf("TLS certificate %q: %w", f.cert, err)
	}
	key, err := setting.ReadFile(f.key)
	if err != nil {
		return nil, fmt.Errorf("TLS key file for %q: %w", f.cert, err)
	}
	pair, err := tls.X509KeyPair(cert, key)
	if err != nil {
		return nil, fmt.Errorf("TLS certificate %q and its key: %w", f.cert, err)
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
