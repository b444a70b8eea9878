//go:build system

package integration

import (
	"context"
	"crypto/ed25519"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/internal/node/creds/pki"
	"github.com/copycat-replication/copycat/internal/node/rpc"
	"github.com/copycat-replication/copycat/internal/testing/long"
	"github.com/copycat-replication/copycat/internal/transport"
	"github.com/copycat-replication/copycat/security"
)

var firstKey, secondKey = strings.Repeat("1a", 32), strings.Repeat("2b", 32)

// securedCluster is three nodes that share credential files.
type securedCluster struct {
	t       *testing.T
	dir     string
	configs []*copycat.Config
	nodes   []copycat.CopyCat
	changes int
}

func newSecuredCluster(t *testing.T, first ...credentials) *securedCluster {
	c := &securedCluster{t: t, dir: t.TempDir()}
	_, err := pki.Issue(c.dir, []pki.Node{{Name: "tls", Hosts: []string{"127.0.0.1"}}}, time.Now(), time.Now().Add(time.Hour))
	c.must(err)
	c.put("key", firstKey)
	c.put("others", "")
	for i, has := range first {
		cfg := testConfig(t, fmt.Sprint("dc", i))
		if i > 0 {
			cfg.PeersToContact = []string{c.nodes[0].Status().GossipAddress}
		}
		c.configure(cfg, has)
		c.configs, c.nodes = append(c.configs, cfg), append(c.nodes, start(t, cfg))
	}
	return c
}

type credentials struct {
	key, tls bool
	mode     copycat.SecurityMode
}

func (c *securedCluster) must(err error) {
	c.t.Helper()
	if err != nil {
		c.t.Fatal(err)
	}
}

func (c *securedCluster) put(name, content string) {
	c.must(os.WriteFile(c.dir+"/"+name, []byte(content), 0o600))
}

func (c *securedCluster) configure(cfg *copycat.Config, has credentials) {
	c.must(cfg.LoadCredentials(copycat.CredentialFiles{ClusterKey: c.dir + "/key", OtherClusterKeys: c.dir + "/others", TLSDir: c.dir + "/tls"}))
	if cfg.SecurityMode = has.mode; !has.key {
		cfg.ClusterKey = nil
	}
	if !has.tls {
		cfg.TLS = nil
	}
}

// commit makes a change through one node, and waits until all are healthy.
func (c *securedCluster) commit(i int) {
	c.t.Helper()
	l := newList(c.t, c.nodes[i], sampleID)
	l.Propose <- fmt.Append(nil, c.changes)
	c.changes++
	l.WaitFor(c.changes)
	ctx, cancel := context.WithTimeout(c.t.Context(), 2*time.Minute)
	defer cancel()
	for _, n := range c.nodes {
		waitStatus(c.t, n, "all nodes alive", func(s copycat.Status) bool { return alive(s) == len(c.nodes) })
		c.must(n.WaitHealthy(ctx))
	}
}

func (c *securedCluster) restart(i int, has credentials) {
	c.nodes[i].Shutdown()
	c.configure(c.configs[i], has)
	c.nodes[i] = start(c.t, c.configs[i])
}

// await waits until every node has a condition of that kind with the text, or none if the text is empty.
func (c *securedCluster) await(kind copycat.ConditionKind, text string) {
	c.t.Helper()
	for _, n := range c.nodes {
		waitStatus(c.t, n, fmt.Sprintf("%s with %q", kind, text), func(s copycat.Status) bool {
			return slices.ContainsFunc(s.Conditions, func(c copycat.Condition) bool {
				return c.Kind == kind && strings.Contains(c.String(), text)
			}) == (text != "")
		})
	}
}

func TestSecurityIsSwitchedOnAndOff(t *testing.T) {
	long.Only(t)
	t.Parallel()
	for name, before := range map[string]credentials{"key accept and TLS accept": {}, "key strict and TLS accept": {key: true}, "key accept and TLS strict": {tls: true}} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			simulate(t, func(t *testing.T) {
				c := newSecuredCluster(t, before, before, before)
				c.commit(0)
				round := func(has credentials, says string) {
					for i := range c.nodes {
						c.restart(i, has)
						c.commit(i)
					}
					c.await(copycat.ConditionPlainTraffic, says)
				}
				round(credentials{true, true, "accept"}, `SecurityMode "prefer"`)
				c.await(copycat.ConditionPlainTraffic, name)
				round(credentials{true, true, "prefer"}, `SecurityMode "strict"`)
				round(credentials{true, true, "strict"}, "")
				round(credentials{true, true, "prefer"}, `SecurityMode "strict"`)
				round(credentials{true, true, "accept"}, `SecurityMode "prefer"`)
				round(before, "")
			})
		})
	}
}

func TestCommandsAreNotForwardedInPlain(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		accepting := credentials{true, true, copycat.SecurityAccept}
		c := newSecuredCluster(t, accepting, accepting, credentials{})
		c.await(copycat.ConditionPlainTraffic, "not safe yet: first restart node "+c.nodes[2].Status().NodeID)
		to := nodeOf(t, c.nodes[0]).Peers().Self
		for i, refused := range map[int]bool{1: false, 2: true} {
			from := *partOf[*transport.Transport](t, c.nodes[i], "transport")
			waitStatus(t, c.nodes[i], "a connection", func(copycat.Status) bool { return from.Probe(t.Context(), to) == nil })
			answer, err := rpc.Call(t.Context(), from.Secured(), to.String(), "copycat.control/drain", []byte("{}"), nodeOf(t, c.nodes[i]).Explain)
			c.must(err)
			_, err = from.Secured().Call(t.Context(), to, rpc.MethodRemoval, fmt.Appendf(nil, `{"node": %q}`, to))
			if strings.Contains(string(answer), "plain connection") != refused || (err != nil) != refused {
				t.Errorf("from node %d: %s, %v", i, answer, err)
			}
		}
	})
}

func TestKeyAndCAAreRotatedWithoutARestart(t *testing.T) {
	long.Only(t)
	t.Parallel()
	both := credentials{key: true, tls: true}
	c := newSecuredCluster(t, both, both, both)
	c.commit(0)
	operator := func() *copycat.Config {
		cfg := new(copycat.Config)
		c.configure(cfg, both)
		pair, err := cfg.TLS.GetCertificate(nil)
		c.must(err)
		cfg.TLS.Certificates, cfg.TLS.GetClientCertificate = []tls.Certificate{*pair}, nil
		return cfg
	}
	admitted := func(n copycat.CopyCat, config *tls.Config, key []byte) bool {
		conn, err := transport.DialOperator(t.Context(), n.Status().CopyCatAddress, config, key)
		return err == nil && conn.Close() == nil
	}
	step := func(err error) {
		c.must(err)
		for _, n := range c.nodes {
			c.must(nodeOf(t, n).ReloadCredentials())
		}
	}
	old := operator()
	c.put("others", firstKey+"\n"+secondKey)
	_, err := pki.AddAuthority(c.dir, time.Now())
	step(err)
	c.put("key", secondKey)
	_, _, err = pki.Renew(c.dir, nil, time.Now(), time.Now().Add(time.Hour))
	step(err)
	c.commit(1)
	c.put("others", "")
	step(pki.DropAuthorities(c.dir))
	c.commit(2)
	now := operator()
	old.TLS.RootCAs = now.TLS.RootCAs
	for _, n := range c.nodes {
		if !admitted(n, now.TLS, now.ClusterKey) || admitted(n, old.TLS, now.ClusterKey) || admitted(n, now.TLS, old.ClusterKey) {
			t.Error("want only the new key and the new CA admitted")
		}
	}

	c.put("key", firstKey[:32])
	c.await(copycat.ConditionCredentialsNotReloaded, "cut off")
	c.put("key", firstKey) // on all nodes at once, without the other keys
	for _, n := range c.nodes {
		waitStatus(t, n, "the key to change", func(copycat.Status) bool { return !admitted(n, now.TLS, now.ClusterKey) })
	}
	c.await(copycat.ConditionCredentialsNotReloaded, "")
	c.restart(0, both) // it must rejoin gossip with the new key
	c.commit(0)
}

func TestSecurityModeIsValidated(t *testing.T) {
	t.Parallel()
	for mode, key := range map[copycat.SecurityMode][]byte{"stirct": make([]byte, 16), copycat.SecurityPrefer: nil, security.PreferTLS: make([]byte, 16)} {
		cfg := testConfig(t, "")
		cfg.SecurityMode, cfg.ClusterKey = mode, key
		if _, err := copycat.NewCopyCat(cfg); !errors.Is(err, copycat.ErrConfig) || !strings.Contains(err.Error(), string(mode)) {
			t.Errorf("%s: %v", mode, err)
		}
	}
}

func TestExpiryCoversTheCA(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		for _, left := range []time.Duration{30 * time.Minute, -time.Minute} {
			public, private, err := ed25519.GenerateKey(nil)
			template := &x509.Certificate{Subject: pkix.Name{CommonName: "root"}, NotAfter: time.Now().Add(left), IsCA: true, BasicConstraintsValid: true}
			der, createErr := x509.CreateCertificate(rand.Reader, template, template, public, private)
			ca, parseErr := x509.ParseCertificate(der)
			own := issue(t, func(*x509.Certificate) {})
			leaf, leafErr := x509.ParseCertificate(own.Certificate[0])
			if err := errors.Join(err, createErr, parseErr, leafErr); err != nil {
				t.Fatal(err)
			}
			if own.Certificate[0], err = x509.CreateCertificate(rand.Reader, leaf, ca, leaf.PublicKey, private); err != nil {
				t.Fatal(err)
			}
			cfg := testConfig(t, "")
			cfg.TLS = &tls.Config{Certificates: []tls.Certificate{*own}, RootCAs: x509.NewCertPool()}
			cfg.TLS.RootCAs.AddCert(ca)
			cc := start(t, cfg)
			var metrics strings.Builder
			if err := cc.WriteMetrics(&metrics); err != nil || !strings.Contains(metrics.String(), fmt.Sprintln("expiry_timestamp_seconds", ca.NotAfter.Unix())) {
				t.Errorf("the metrics lack the CA's expiry: %v", err)
			}
			if s := cc.Status(); hasKind(copycat.ConditionCertificateInvalid)(s) != (left < 0) {
				t.Errorf("with %s left: %v", left, s.Conditions)
			}
		}
	})
}

func TestReplacedKeyWaitsForEveryLiveNode(t *testing.T) {
	long.Only(t)
	t.Parallel()
	simulate(t, func(t *testing.T) {
		c := newSecuredCluster(t)
		for i := range 3 {
			cfg := testConfig(t, "")
			if i > 0 {
				cfg.PeersToContact = []string{c.nodes[0].Status().GossipAddress}
			}
			c.put(fmt.Sprint(i), firstKey)
			c.must(cfg.LoadCredentials(copycat.CredentialFiles{ClusterKey: fmt.Sprint(c.dir, "/", i)}))
			c.nodes = append(c.nodes, start(t, cfg))
		}
		for _, n := range c.nodes {
			waitStatus(t, n, "all nodes alive", func(s copycat.Status) bool { return alive(s) == len(c.nodes) })
		}
		c.put("0", secondKey)
		c.put("1", secondKey)
		for i, n := range c.nodes[:2] {
			if nodeOf(t, n).ReloadCredentials() == nil {
				t.Fatalf("node %d has cut off the node that lacks the new key", i)
			}
		}
		c.put("2", secondKey)
		for _, n := range c.nodes {
			waitStatus(t, n, "the new key", func(copycat.Status) bool { return nodeOf(t, n).ReloadCredentials() == nil })
		}
	})
}
