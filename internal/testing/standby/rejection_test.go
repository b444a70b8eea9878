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
	"net"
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
	revoke := func(c *copycat.Config) {
		c.TLS.VerifyConnection = func(tls.ConnectionState) error { return errors.New("revoked") }
	}
	for name, test := range map[string]struct {
		spoil  func(*copycat.Config)
		keyToo bool // so that gossip fails too, and nothing shows that the primary runs
	}{
		"its certificate":         {func(c *copycat.Config) { c.TLS.Certificates = foreign.Certificates }, false},
		"its certificate and key": {func(c *copycat.Config) { c.TLS = foreign }, true},
		"a callback":              {revoke, false},
		"a callback and its key":  {revoke, true},
	} {
		t.Run(name, func(t *testing.T) {
			twoSites(t, 1, func(_ *testing.T, s sites) {
				s.put(s.open(0, "m"), "k", 1)
				s.settle()
				s.Stop(1)
				test.spoil(s.Config(1))
				if test.keyToo {
					s.Config(1).ClusterKey = otherKey
				}
				s.ok(s.Start(1))
				time.Sleep(time.Minute)
				if test.keyToo {
					s.refused(1, copycat.PromoteOptions{}, "n0", "may be running", "-other-site-stopped")
				} else {
					s.refused(1, copycat.PromoteOptions{OtherSiteStopped: true}, "n0", "runs", "-force")
				}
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
		s.refused(1, copycat.PromoteOptions{}, "n0", "may be running")
	})
}

// The primary rejects the TLS of a key, and hangs up on clear text as an ingress without a backend does.
func TestNoPromotionWithAKeyBesideAPrimaryWithCertificates(t *testing.T) {
	twoSites(t, 1, func(t *testing.T, s sites) {
		s.put(s.open(0, "m"), "k", 1)
		s.settle()
		s.Stop(0)
		s.Config(0).TLS, s.Config(0).ClusterKey = ownAuthority(t), bytes.Repeat([]byte{2}, 32)
		s.ok(s.Start(0))
		s.refused(1, copycat.PromoteOptions{}, "n0", "may be running")
	}, func(_ int, c *copycat.Config) { c.ClusterKey = bytes.Repeat([]byte{1}, 32) })
}

func TestPromotionBesideAStrangerAtTheLostPrimarysAddress(t *testing.T) {
	t.Parallel()
	secured, key := ownAuthority(t), bytes.Repeat([]byte{1}, 32)
	for credentials, secure := range map[string]func(int, *copycat.Config){
		"no credentials": func(int, *copycat.Config) {},
		"a key":          func(_ int, c *copycat.Config) { c.ClusterKey = key },
		"certificates":   func(_ int, c *copycat.Config) { c.TLS, c.ClusterKey = secured.Clone(), key },
	} {
		for stranger, serve := range map[string]func(net.Listener){
			"a web server": func(l net.Listener) { _ = (&http.Server{ReadHeaderTimeout: time.Second}).Serve(l) }, // until Close
			"an ingress without a backend": func(l net.Listener) {
				for c, err := l.Accept(); err == nil; c, err = l.Accept() {
					_ = c.Close()
				}
			},
		} {
			t.Run(credentials+", "+stranger, func(t *testing.T) {
				twoSites(t, 1, func(t *testing.T, s sites) {
					s.put(s.open(0, "m"), "k", 1)
					s.settle()
					s.Kill(0)
					l := modelrig.Must(s.Net.Host(virtual.Host(0)).Listen(fmt.Sprint(":", s.Config(0).CopyCatPort)))(t)
					defer func() { s.ok(l.Close()) }()
					go serve(l)
					time.Sleep(time.Minute)
					s.promote(1, copycat.PromoteOptions{})
					s.expect(1, "m", "k", 1)
				}, secure)
			})
		}
	}
}

// Force would give up the stopped node's copies, so the operator must learn of that node too.
func TestRefusalNamesADoubtAndASilentNeighbor(t *testing.T) {
	twoSites(t, 2, func(_ *testing.T, s sites) {
		s.put(s.open(0, "m"), "k", 1)
		s.settle()
		s.loseA()
		s.Crash(3)
		s.ForgetNames()
		s.refused(2, copycat.PromoteOptions{}, "n0", "n1", "-other-site-stopped", "n3", "-force")
		s.refused(2, copycat.PromoteOptions{OtherSiteStopped: true}, "n3", "-force")
		s.ok(s.Start(3))
		time.Sleep(time.Minute)
		s.promote(2, copycat.PromoteOptions{OtherSiteStopped: true})
		s.expect(2, "m", "k", 1)
	}, nameNode)
}
