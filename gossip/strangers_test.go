package gossip

import (
	"bytes"
	"io"
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/sys/oneport"
)

func TestGossipPortLogsOnlyConnectionsThatSaySomething(t *testing.T) {
	for name, c := range map[string]struct {
		sent, want string
		resets     bool
	}{
		"a health check":      {},
		"one that resets":     {resets: true},
		"a request":           {sent: "GET / HTTP/1.1\r\n\r\n", want: "begins with HTTP"},
		"a balancer's header": {sent: "PROXY TCP4 192.0.2.1", want: "PROXY protocol"},
		"another memberlist":  {sent: "\xf4\x05other", want: "unacceptable label"},
	} {
		t.Run(name, func(t *testing.T) {
			withPods(t, false, func(p *pods) {
				var log bytes.Buffer
				config := withTwoPorts(p.config(1))
				config.Logger = slog.New(slog.NewTextHandler(&log, &slog.HandlerOptions{Level: slog.LevelWarn}))
				p.start(1, config)
				conn, err := p.net.Host(podIP(2)).Dial(p.t.Context(), joinHostPort(podIP(1), podGossipPort))
				if err != nil {
					p.t.Fatal(err)
				}
				_, _ = io.WriteString(conn, c.sent)
				if time.Sleep(time.Second); c.resets {
					p.net.Reset(podIP(1), podIP(2))
				}
				_ = conn.Close()
				time.Sleep(time.Second)
				if p.stop(1); !strings.Contains(log.String(), c.want) || c.want == "" && log.Len() > 0 {
					p.t.Errorf("logged %q", &log)
				}
			})
		})
	}
}

func TestDeletedNameLosesAnAddressThatAnotherNodeHas(t *testing.T) {
	for name, change := range map[string]func(*Config){
		"of another cluster": func(c *Config) { c.Cluster = id.Cluster{15: 43} },
		"with another key":   func(c *Config) { c.Key = bytes.Repeat([]byte{7}, 16) },
		"of this cluster":    func(c *Config) { c.Cluster = podCluster },
	} {
		t.Run(name, func(t *testing.T) {
			withPods(t, false, func(p *pods) {
				g := p.cluster(nil)[0]
				port := g.config.Network.(*oneport.Port)
				p.stop(3)
				p.names.Delete(podName(3))
				time.Sleep(time.Minute)
				if _, known := port.LastAddress(podSeed(3)); !known {
					p.t.Fatal("the address is forgotten although nobody has it")
				}
				heir := p.config(4)
				heir.BindAddress, heir.Network = podIP(3), p.config(3).Network
				change(&heir)
				p.publish(podName(4), podIP(3))
				other := p.start(4, heir)
				time.Sleep(3 * time.Minute)
				if _, known := port.LastAddress(podSeed(3)); known || len(g.Conflicts())+len(other.Conflicts()) > 0 {
					p.t.Errorf("address known: %v; conflicts: %v and %v", known, g.Conflicts(), other.Conflicts())
				}
			})
		})
	}
}
