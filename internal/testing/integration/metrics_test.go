//go:build system

package integration

import (
	"crypto/ed25519"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"io"
	"testing"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/internal/testing/nodetest"
)

func TestWriteMetrics(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		cc := start(t, testConfig(t, "dc1"))
		l := newList(t, cc, sampleID)
		for range 7 {
			l.Propose <- []byte("x")
		}
		l.WaitFor(7)
		waitStatus(t, cc, "seven commits in the status", func(s copycat.Status) bool {
			st, ok := structure(s, sampleID)
			return ok && st.Commits == 7
		})
		got := nodetest.Samples(t, cc)
		for name, want := range map[string]string{
			"copycat_nodes_alive": "1", "copycat_replicas": "2", "copycat_replicas_leading": "2", "copycat_replicas_without_quorum": "0", "copycat_disk_full": "0",
			"copycat_structures_without_replica": "0", "copycat_state_machines_failed": "0", "copycat_slow_consumers_total": "0", "copycat_replicas_awaiting_snapshot": "0",
			"copycat_certificate_expiry_timestamp_seconds": "",
			"copycat_structure_commits" + sampleID:         "7", "copycat_structure_has_leader" + sampleID: "1",
		} {
			if got[name] != want {
				t.Errorf("%s is %q, want %s", name, got[name], want)
			}
		}
		if got["copycat_log_batches_total"] == "0" {
			t.Error("no batch was written to the log")
		}
		if err := cc.WriteMetrics(broken{}); !errors.Is(err, io.ErrClosedPipe) {
			t.Errorf("a writer that fails: %v", err)
		}
		cc.Shutdown()
		nodetest.Samples(t, cc) // still works
	})
}

// TestCertificateExpiry: connections that stand hide that a certificate has expired, until one of them breaks.
func TestCertificateExpiry(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		public, private, err := ed25519.GenerateKey(nil)
		if err != nil {
			t.Fatal(err)
		}
		chain := tls.Certificate{PrivateKey: private}
		for _, end := range []int64{2_000_000_000, 1_900_000_000} {
			template := &x509.Certificate{NotAfter: time.Unix(end, 0)}
			der, err := x509.CreateCertificate(rand.Reader, template, template, public, private)
			if err != nil {
				t.Fatal(err)
			}
			chain.Certificate = append(chain.Certificate, der)
		}
		cfg := testConfig(t, "")
		cfg.TLS = &tls.Config{Certificates: []tls.Certificate{chain}}
		if got := nodetest.Samples(t, start(t, cfg))["copycat_certificate_expiry_timestamp_seconds"]; got != "1900000000" {
			t.Errorf("got %q, want the end of the one that expires first", got)
		}
	})
}

type broken struct{}

func (broken) Write([]byte) (int, error) { return 0, io.ErrClosedPipe }
