//go:build system

package standby_test

import (
	"bytes"
	"crypto/ed25519"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net/http"
	"testing"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/internal/testing/modelrig"
	"github.com/copycat-replication/copycat/internal/testing/virtual"
)

// ownAuthority returns mutual TLS with a certificate that is its own CA.
func ownAuthority(t *testing.T) *tls.Config {
	t.Helper()
	public, private, err := ed25519.GenerateKey(nil)
	modelrig.Is(t, err, nil)
	template := &x509.Certificate{NotAfter: time.Now().AddDate(1, 0, 0), IsCA: true, BasicConstraintsValid: true, DNSNames: []string{"node"}}
	der := modelrig.Must(x509.CreateCertificate(rand.Reader, template, template, public, private))(t)
	pool := x509.NewCertPool()
	pool.AddCert(modelrig.Must(x509.ParseCertificate(der))(t))
	return &tls.Config{
		Certificates: []tls.Certificate{{Certificate: [][]byte{der}, PrivateKey: private}}, ServerName: "node",
		RootCAs: pool, ClientCAs: pool, ClientAuth: tls.RequireAndVerifyClientCert,
	}
}

// The standby restarts with credentials that do not fit those of the running primary site.
func TestNoPromotionBesideAPrimaryThatRejectsTheStandby(t *testing.T) {
	t.Parallel()
	good, foreign := ownAuthority(t), ownAuthority(t)
	key, otherKey := bytes.Repeat([]byte{1}, 32), bytes.Repeat([]byte{2}, 32)
	for name, spoil := range map[string]func(*copycat.Config){
		"its certificate":         func(c *copycat.Config) { c.TLS.Certificates = foreign.Certificates },
		"its certificate and key": func(c *copycat.Config) { c.TLS, c.ClusterKey = foreign, otherKey }, // gossip fails too
		"a callback": func(c *copycat.Config) { // only gossip shows that the primary runs
			c.TLS.VerifyConnection = func(tls.ConnectionState) error { return errors.New("revoked") }
		},
	} {
		t.Run(name, func(t *testing.T) {
			twoSites(t, 1, func(_ *testing.T, s sites) {
				s.put(s.open(0, "m"), "k", 1)
				s.settle()
				s.Stop(1)
				spoil(s.Config(1))
				s.ok(s.Start(1))
				time.Sleep(time.Minute)
				s.refused(1, copycat.PromoteOptions{}, "n0", "runs")
				if err := copycat.RemoveNode(s.within(10*time.Second), s.Node(1), s.Node(0).Status().NodeID); err == nil {
					s.t.Error("the standby has reported the removal of the primary's node")
				}
				s.promote(1, copycat.PromoteOptions{Force: true})
				s.expect(1, "m", "k", 1)
			}, func(_ int, c *copycat.Config) { c.TLS, c.ClusterKey = good.Clone(), key })
		})
	}
}

// Gossip fails too, so the primary's answer to a TLS hello is the only sign that it runs.
func TestNoPromotionBesideAPrimaryWithoutTLS(t *testing.T) {
	twoSites(t, 1, func(t *testing.T, s sites) {
		s.put(s.open(0, "m"), "k", 1)
		s.settle()
		s.Stop(1)
		s.Config(1).TLS, s.Config(1).ClusterKey = ownAuthority(t), bytes.Repeat([]byte{1}, 32)
		s.ok(s.Start(1))
		s.refused(1, copycat.PromoteOptions{}, "n0", "runs")
	})
}

func TestPromotionBesideAWebServerAtTheLostPrimarysAddress(t *testing.T) {
	secured := ownAuthority(t)
	twoSites(t, 1, func(t *testing.T, s sites) {
		s.put(s.open(0, "m"), "k", 1)
		s.settle()
		s.Kill(0)
		l := modelrig.Must(s.Net.Host(virtual.Host(0)).Listen(fmt.Sprint(":", s.Config(0).CopyCatPort)))(t)
		server := &http.Server{ReadHeaderTimeout: time.Second}
		defer func() { s.ok(server.Close()) }()
		go func() { _ = server.Serve(l) }() // until Close
		time.Sleep(time.Minute)
		s.promote(1, copycat.PromoteOptions{})
		s.expect(1, "m", "k", 1)
	}, func(_ int, c *copycat.Config) { c.TLS = secured.Clone() })
}
