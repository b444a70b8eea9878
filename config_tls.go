package copycat

import (
	"crypto/tls"
	"errors"
)

// tlsFaults returns the contradictions in Config.TLS. Faults of the certificates themselves are
// conditions (condition_tls.go), because they come and go while the node runs.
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
