//go:build system

package integration

import (
	"crypto/ed25519"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"net"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/copycat-replication/copycat"
)

// issue returns a certificate that suits a node on loopback, apart from what edit changes.
func issue(t *testing.T, edit func(*x509.Certificate)) *tls.Certificate {
	t.Helper()
	public, private, err := ed25519.GenerateKey(nil)
	if err != nil {
		t.Fatal(err)
	}
	template := &x509.Certificate{NotAfter: time.Now().AddDate(1, 0, 0), IPAddresses: []net.IP{net.IPv4(127, 0, 0, 1)}}
	edit(template)
	der, err := x509.CreateCertificate(rand.Reader, template, template, public, private)
	if err != nil {
		t.Fatal(err)
	}
	return &tls.Certificate{Certificate: [][]byte{der}, PrivateKey: private}
}

// expire sets an end that has passed in real time, and in virtual time, which begins in 2000.
func expire(c *x509.Certificate) {
	c.NotAfter = time.Date(1999, time.December, 31, 23, 0, 0, 0, time.UTC)
}

func usableAs(usage x509.ExtKeyUsage) func(*x509.Certificate) {
	return func(c *x509.Certificate) { c.ExtKeyUsage = []x509.ExtKeyUsage{usage} }
}

func callbackTLS(server, client func() (*tls.Certificate, error)) *tls.Config {
	return &tls.Config{
		ClientAuth: tls.RequireAndVerifyClientCert, RootCAs: x509.NewCertPool(),
		GetCertificate:       func(*tls.ClientHelloInfo) (*tls.Certificate, error) { return server() },
		GetClientCertificate: func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return client() },
	}
}

func TestCertificateConditions(t *testing.T) {
	t.Parallel()
	supply := func(edit func(*x509.Certificate)) func() (*tls.Certificate, error) {
		c := issue(t, edit)
		return func() (*tls.Certificate, error) { return c, nil }
	}
	static := func(edit func(*x509.Certificate)) *tls.Config {
		return &tls.Config{ClientAuth: tls.RequireAndVerifyClientCert, RootCAs: x509.NewCertPool(), Certificates: []tls.Certificate{*issue(t, edit)}}
	}
	noSAN := func(c *x509.Certificate) { c.IPAddresses = nil }
	server, client := supply(usableAs(x509.ExtKeyUsageServerAuth)), supply(usableAs(x509.ExtKeyUsageClientAuth))
	fails := func() (*tls.Certificate, error) { return nil, errors.New("vault is sealed") }
	perClient, chosen := callbackTLS(server, client), static(expire)
	perClient.GetConfigForClient = func(*tls.ClientHelloInfo) (*tls.Config, error) { return chosen, nil }
	noRoots := callbackTLS(server, client)
	noRoots.RootCAs = nil
	for name, tc := range map[string]struct {
		tls  *tls.Config
		kind copycat.ConditionKind
		text string
	}{
		"expired":                   {static(expire), copycat.ConditionCertificateInvalid, "expired at"},
		"not valid yet":             {static(func(c *x509.Certificate) { c.NotBefore = c.NotAfter }), copycat.ConditionCertificateInvalid, "not valid before"},
		"no SAN":                    {static(noSAN), copycat.ConditionCertificateUnsuitable, "no SAN"},
		"no clientAuth":             {static(usableAs(x509.ExtKeyUsageServerAuth)), copycat.ConditionCertificateUnsuitable, "clientAuth"},
		"server callback, expired":  {callbackTLS(supply(expire), client), copycat.ConditionCertificateInvalid, "expired at"},
		"server callback, no SAN":   {callbackTLS(supply(noSAN), client), copycat.ConditionCertificateUnsuitable, "no SAN"},
		"server callback, no usage": {callbackTLS(client, client), copycat.ConditionCertificateUnsuitable, "serverAuth"},
		"server callback fails":     {callbackTLS(fails, client), copycat.ConditionCertificateUnsuitable, "vault is sealed"},
		"server callback panics":    {callbackTLS(nil, client), copycat.ConditionCertificateUnsuitable, "panic"},
		"client callback, expired":  {callbackTLS(server, supply(expire)), copycat.ConditionCertificateInvalid, "expired at"},
		"client callback, no usage": {callbackTLS(server, server), copycat.ConditionCertificateUnsuitable, "clientAuth"},
		"client callback fails":     {callbackTLS(server, fails), copycat.ConditionCertificateUnsuitable, "vault is sealed"},
		"GetConfigForClient":        {perClient, copycat.ConditionCertificateInvalid, "expired at"},
		"sound certificates, no CA": {noRoots, copycat.ConditionUnauthenticated, "no RootCAs"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			simulate(t, func(t *testing.T) {
				cfg := testConfig(t, "")
				cfg.TLS = tc.tls
				cc := start(t, cfg)
				waitStatus(t, cc, "a condition", hasKind(tc.kind))
				got := slices.DeleteFunc(cc.Status().Conditions, func(c copycat.Condition) bool { return !errors.Is(c.Cause, copycat.ErrConfig) })
				if len(got) != 1 || !strings.Contains(got[0].Cause.Error(), tc.text) {
					t.Errorf("got %v, want one that says %q", got, tc.text)
				}
			})
		})
	}
}

func TestRenewalByCallbackClearsTheCondition(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		var current atomic.Pointer[tls.Certificate]
		current.Store(issue(t, expire))
		supply := func() (*tls.Certificate, error) { return current.Load(), nil }
		cfg := testConfig(t, "")
		cfg.TLS = callbackTLS(supply, supply)
		cc, invalid := start(t, cfg), hasKind(copycat.ConditionCertificateInvalid)
		waitStatus(t, cc, "the expiry", invalid)
		current.Store(issue(t, func(c *x509.Certificate) { c.NotAfter = time.Unix(4_000_000_000, 0) }))
		waitStatus(t, cc, "the renewal", func(s copycat.Status) bool { return !invalid(s) })
		var metrics strings.Builder
		if err := cc.WriteMetrics(&metrics); err != nil || !strings.Contains(metrics.String(), " 4000000000\n") {
			t.Errorf("the metrics lack the new expiry: %v\n%s", err, &metrics)
		}
	})
}
