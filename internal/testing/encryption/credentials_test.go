//go:build system

package encryption

import (
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/admin"
	"github.com/copycat-replication/copycat/internal/node/creds/pki"
	"github.com/copycat-replication/copycat/internal/observe/condition"
	"github.com/copycat-replication/copycat/internal/testing/virtual"
	"github.com/copycat-replication/copycat/security"
	"github.com/copycat-replication/copycat/structures/kv"
)

// certify gives a configuration a certificate for a host from the CA in dir, which it creates if necessary.
func certify(t *testing.T, cfg *copycat.Config, dir, host string) {
	name := fmt.Sprint(cfg.NodeName, "-", host)
	must(pki.Issue(dir, []pki.Node{{Name: name, Hosts: []string{host}}}, time.Now(), time.Now().AddDate(1, 0, 0)))(t)
	check(t, cfg.LoadCredentials(copycat.CredentialFiles{TLSDir: filepath.Join(dir, name)}))
}

func secured(t *testing.T, ca string) func(int, *copycat.Config) {
	return func(_ int, cfg *copycat.Config) {
		certify(t, cfg, ca, cfg.Hostname)
		cfg.ClusterKey = secret(7)
	}
}

func TestNodeRefusesToDropItsProtection(t *testing.T) {
	simulate(t, 2, secured(t, t.TempDir()), func(t *testing.T, c *virtual.Cluster) {
		cfg, tls := c.Config(1), c.Config(1).TLS
		restart := func(key, certificate bool, mode copycat.SecurityMode, refusal string) {
			t.Helper()
			c.Stop(1)
			if cfg.ClusterKey, cfg.TLS, cfg.SecurityMode = nil, nil, mode; key {
				cfg.ClusterKey = secret(7)
			}
			if certificate {
				cfg.TLS = tls
			}
			if err := c.Start(1); (err != nil) != (refusal != "") || err != nil && (!errors.Is(err, copycat.ErrConfig) || !strings.Contains(err.Error(), refusal)) {
				t.Fatalf("key %t, TLS %t, mode %q: got %v, want %q", key, certificate, mode, err, refusal)
			}
		}
		restart(false, true, "", `"accept-key"`)
		restart(true, false, "", `"accept-tls"`)
		restart(false, false, copycat.SecurityAccept, "has required")
		restart(true, true, "", "")
		restart(true, true, security.PreferTLS, "")
		restart(true, true, security.AcceptTLS, "")
		restart(false, false, "", `"accept-key"`)
		restart(true, false, "", "")
	})
}

func TestProtectionCountsOnceAPeerHasAcceptedIt(t *testing.T) {
	simulate(t, 2, nil, func(t *testing.T, c *virtual.Cluster) {
		restart := func(node int, key []byte) error {
			c.Stop(node)
			c.Config(node).ClusterKey = key
			defer time.Sleep(5 * time.Second)
			return c.Start(node)
		}
		check(t, restart(1, secret(7))) // a mistake, which is taken back
		check(t, restart(1, nil))
		check(t, errors.Join(restart(0, secret(7)), restart(1, secret(7))))
		if err := restart(1, nil); !errors.Is(err, copycat.ErrConfig) {
			t.Errorf("got %v", err)
		}
	})
}

func TestStatusBlamesCredentialsFirst(t *testing.T) {
	harmful := regexp.MustCompile(`recover|remove-node|forget`)
	for name, spoil := range map[string]func(t *testing.T, cfg *copycat.Config, ca string){
		"another name": func(t *testing.T, cfg *copycat.Config, ca string) { certify(t, cfg, ca, "elsewhere") },
		"another CA":   func(t *testing.T, cfg *copycat.Config, _ string) { certify(t, cfg, t.TempDir(), cfg.Hostname) },
		"another key":  func(_ *testing.T, cfg *copycat.Config, _ string) { cfg.ClusterKey = secret(8) },
	} {
		t.Run(name, func(t *testing.T) {
			ca := t.TempDir()
			simulate(t, 3, secured(t, ca), func(t *testing.T, c *virtual.Cluster) {
				must(must(kv.Open[string](within(t), c.Node(0), "orders"))(t).Put(within(t), "k", "v"))(t)
				check(t, c.Node(0).WaitHealthy(within(t)))
				c.Stop(2)
				spoil(t, c.Config(2), ca)
				check(t, c.Start(2))
				awaitCondition(t, c.Node(2), copycat.ConditionNoQuorum)
				if all := fmt.Sprint(c.Node(2).Status().Conditions); harmful.MatchString(all) {
					t.Errorf("when the quorum is first missed: %s", all)
				}
				time.Sleep(25 * time.Second)
				ready := httptest.NewRecorder()
				if admin.Handler(c.Node(0)).ServeHTTP(ready, httptest.NewRequest(http.MethodGet, "/readyz", nil)); ready.Code != http.StatusOK {
					t.Errorf("a peer's credentials make a sound node unready: %s", ready.Body)
				}
				for _, node := range []int{0, 2} {
					own, whole := c.Node(node).Status().Conditions, survey(t, c, node)
					if all := fmt.Sprint(own, whole.Cause, whole.Conditions); harmful.MatchString(all) || len(own) == 0 || whole.Cause == nil ||
						!condition.Kind(own[0].Kind).IsAboutCredentials() || !strings.HasPrefix(whole.Cause.Text, "Keys or certificates") {
						t.Errorf("node %d: %s", node, all)
					}
				}
			})
		})
	}
}
