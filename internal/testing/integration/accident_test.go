//go:build system

package integration

import (
	"crypto/tls"
	"errors"
	"os"
	"path/filepath"
	"sync/atomic"
	"testing"

	"github.com/copycat-replication/copycat"
)

func TestFreshMountPointsAndDeletionWhileRunning(t *testing.T) {
	t.Parallel()
	cfg := testConfig(t, "")
	for _, dir := range []string{".", "wal", "snapshots"} {
		if err := os.MkdirAll(filepath.Join(cfg.CopyCatDataDir, dir, "lost+found"), 0o700); err != nil {
			t.Fatal(err)
		}
	}
	n := startWatched(t, cfg)
	if err := os.Rename(cfg.CopyCatDataDir, filepath.Join(t.TempDir(), "moved")); err != nil {
		t.Fatal(err)
	}
	n.reports(t, copycat.ConditionStorageFailed, copycat.ErrStorageFailed)
}

func TestNodeFromAnotherCAIsRefused(t *testing.T) {
	t.Parallel()
	for name, auth := range map[string]tls.ClientAuthType{"no ClientAuth": tls.NoClientCert, "no ClientCAs": tls.RequireAndVerifyClientCert} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			simulate(t, func(t *testing.T) {
				ours, _ := revocableTLS(t, new(atomic.Bool))
				theirs, _ := revocableTLS(t, new(atomic.Bool))
				ours.ClientCAs, ours.ClientAuth, ours.Renegotiation, theirs.RootCAs = nil, auth, tls.RenegotiateFreelyAsClient, ours.RootCAs
				cfg := testConfig(t, "")
				cfg.TLS = ours
				peer := start(t, cfg).Status().GossipAddress
				member, outsider := testConfig(t, "", peer), testConfig(t, "", peer)
				member.TLS, outsider.TLS = ours, theirs
				if _, err := start(t, member).DataStructures(t.Context()); err != nil {
					t.Errorf("a member: %v", err)
				}
				startWatched(t, outsider).reports(t, copycat.ConditionIsolated, copycat.ErrUnreachable)
			})
		})
	}
}

func TestFailingProviderIsReported(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		n := startWatched(t, testConfig(t, ""))
		var fixed atomic.Bool
		if _, _, _, _, err := n.SubscribeToDataStructure(&copycat.ID{1}, func() ([]byte, error) {
			if !fixed.Load() {
				panic("empty state")
			}
			return nil, nil
		}); err != nil {
			t.Fatal(err)
		}
		n.reports(t, copycat.ConditionProviderFailed, copycat.ErrProvider)
		if s, _ := n.DataStructureStatus(&copycat.ID{1}); !errors.Is(s.LastError, copycat.ErrProvider) {
			t.Errorf("LastError: %v", s.LastError)
		}
		fixed.Store(true)
		n.recovers(t, copycat.ConditionProviderFailed)
	})
}
