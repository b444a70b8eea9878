package node

import (
	"context"
	"errors"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/copycat-replication/copycat/gossip"
	"github.com/copycat-replication/copycat/internal/node/config/nodeconfig"
)

// logLines takes a log from any goroutine.
type logLines chan string

func (l logLines) Write(line []byte) (int, error) {
	l <- string(line)
	return len(line), nil
}

func TestRandomPortIsNamedWhilePeersAreMissing(t *testing.T) {
	for _, c := range []struct {
		name             string
		port             int
		peer             string
		wait             time.Duration
		result           error
		logged, returned bool
	}{
		{"no peer answers", 0, "10.1.0.1", time.Minute, gossip.ErrNoCluster, true, true},
		{"the port is written out", 0, "10.1.0.1:12983", time.Minute, gossip.ErrNoCluster, true, true},
		{"the start is interrupted", 0, "10.1.0.1", time.Second, context.Canceled, false, true},
		{"a peer answers at once", 0, "10.1.0.1", time.Second, nil, false, false},
		{"a peer answers late", 0, "10.1.0.1", time.Minute, nil, true, false},
		{"a peer refuses", 0, "10.1.0.1", time.Second, gossip.ErrWrongCluster, false, false},
		{"the peer has another port", 0, "10.1.0.1:7000", time.Minute, gossip.ErrNoCluster, false, false},
		{"this node has the default port", 12983, "10.1.0.1", time.Minute, gossip.ErrNoCluster, false, false},
	} {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				ctx, cancel := context.WithCancel(t.Context())
				defer cancel()
				lines := make(logLines, 1)
				config := &nodeconfig.Config{GossipPort: c.port, PeersToContact: []string{c.peer}}
				n := &Node{config: config.WithDefaults(), log: slog.New(slog.NewTextHandler(lines, nil)), ctx: ctx}
				err := n.awaitPeers(func() error {
					time.Sleep(c.wait)
					if errors.Is(c.result, context.Canceled) {
						cancel()
					}
					return c.result
				})
				_, returned := errors.AsType[*randomPortError](interruptedStart(context.Canceled, err))
				if !errors.Is(err, c.result) || returned != c.returned {
					t.Errorf("the error is %v", err)
				}
				time.Sleep(time.Minute) // a finished wait logs nothing later
				if logged := len(lines) > 0 && strings.Contains(<-lines, "GossipPort is 0"); logged != c.logged {
					t.Errorf("logged the hint: %t", logged)
				}
			})
		})
	}
}

func TestRandomSinglePortIsNamed(t *testing.T) {
	for port, want := range map[int]bool{0: true, nodeconfig.DefaultPort: false} {
		config := &nodeconfig.Config{SinglePort: true, CopyCatPort: port, PeersToContact: []string{"10.1.0.1"}}
		hint := randomPortHint(config.WithDefaults())
		if named := hint != nil && strings.Contains(hint.Error(), "CopyCatPort is 0"); named != want {
			t.Errorf("with port %d, the hint is %v", port, hint)
		}
	}
}
