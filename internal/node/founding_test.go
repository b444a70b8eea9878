package node

import (
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/copycat-replication/copycat/internal/fault"
	"github.com/copycat-replication/copycat/internal/node/config/nodeconfig"
	"github.com/copycat-replication/copycat/internal/node/disk/datadir"
)

func TestReachableNodeNeedsPeersOrBootstrap(t *testing.T) {
	t.Parallel()
	type outcome string
	const starts, warns, refused outcome = "starts", "warns", "is refused"
	const reachable = "198.51.100.1"
	for name, c := range map[string]struct {
		config   nodeconfig.Config
		identity string
		want     outcome
	}{
		"on loopback":       {nodeconfig.Config{}, "", starts},
		"reachable":         {nodeconfig.Config{Hostname: reachable}, "", refused},
		"on all interfaces": {nodeconfig.Config{BindAddress: "0.0.0.0"}, "", refused},
		"with blank peers":  {nodeconfig.Config{Hostname: reachable, PeersToContact: []string{""}}, "", refused},
		"with peers":        {nodeconfig.Config{Hostname: reachable, PeersToContact: []string{"198.51.100.2"}}, "", starts},
		"with Bootstrap":    {nodeconfig.Config{Hostname: reachable, Bootstrap: true}, "", starts},
		"expecting itself":  {nodeconfig.Config{Hostname: reachable, BootstrapExpect: 1}, "", starts},
		"never joined":      {nodeconfig.Config{Hostname: reachable}, `{"cluster_id": ""}`, refused},
		"a member":          {nodeconfig.Config{Hostname: reachable}, `{"cluster_id": "01MB827DNGBZ8HABWFHKV3VGYB"}`, warns},
	} {
		c.config.CopyCatDataDir = t.TempDir()
		if c.identity != "" {
			if err := os.WriteFile(filepath.Join(c.config.CopyCatDataDir, datadir.IdentityFile), []byte(c.identity), 0o600); err != nil {
				t.Fatal(err)
			}
		}
		var logged strings.Builder
		n := &Node{config: c.config.WithDefaults(), log: slog.New(slog.NewTextHandler(&logged, nil)), env: environmentOf(t.Context())}
		got := starts
		switch err := n.checkHasPeers(n.config.Hostname); {
		case errors.Is(err, fault.ErrConfig) && strings.Index(err.Error(), "(-peers)") < strings.Index(err.Error(), "(-bootstrap)"):
			got = refused
		case err != nil:
			t.Errorf("%s: %v", name, err)
		case strings.Contains(logged.String(), "PeersToContact"):
			got = warns
		}
		if got != c.want {
			t.Errorf("%s: the node %s, want: %s", name, got, c.want)
		}
	}
}

func TestRefusedFounderLeavesItsDirectoryEmpty(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	_, err := Start(t.Context(), &nodeconfig.Config{Hostname: "198.51.100.1", Insecure: true, CopyCatDataDir: dir}, Owner{EndEvents: func() {}})
	if files, _ := os.ReadDir(dir); !errors.Is(err, fault.ErrConfig) || len(files) > 0 {
		t.Errorf("got %v, and the files %v", err, files)
	}
}
