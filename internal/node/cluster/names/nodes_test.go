package names

import (
	"fmt"
	"io"
	"log/slog"
	"strings"
	"testing"

	"github.com/copycat-replication/copycat/gossip"
	"github.com/copycat-replication/copycat/id"
)

func TestLogNamesPeers(t *testing.T) {
	named, unnamed := id.Node{1}, id.Node{2}
	var r Registry
	var logged strings.Builder
	log := r.Logger(slog.New(slog.NewTextHandler(&logged, nil)))
	log.Info("before any node is known", "node", named)
	r.NameNodes([]gossip.Node{{ID: named, Name: "oslo"}, {ID: unnamed}})
	log.Info("suspect "+named.String(), "node", named, "peer", named.String(), "by", unnamed,
		"error", fmt.Errorf("node %s: %w", named, io.EOF), "cause", named.String()+` ("oslo") is down`)
	want := strings.NewReplacer("NAMED", named.String(), "OTHER", unnamed.String()).Replace(`msg="suspect NAMED (\"oslo\")" ` +
		`node=NAMED node_name=oslo peer=NAMED peer_name=oslo by=OTHER error="node NAMED (\"oslo\"): EOF" cause="NAMED (\"oslo\") is down"`)
	if !strings.HasSuffix(logged.String(), want+"\n") {
		t.Errorf("logged %s, want %s", &logged, want)
	}
}
