package whole

import (
	"context"
	"fmt"
	"math/rand/v2"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/internal/testing/virtual"
)

// ports says how the nodes of a cluster are reached.
type ports string

const (
	twoPorts    ports = ""
	singlePorts ports = "single-port"
	namedPorts  ports = "named" // single ports, and each Hostname is a name
	// mixedPorts has each node draw one of the other three, and again at each rolling restart.
	mixedPorts ports = "mixed-ports"
)

func drawPorts(r *rand.Rand) ports {
	return virtual.Pick(r, twoPorts, twoPorts, twoPorts, singlePorts, namedPorts, mixedPorts)
}

// configurePorts lets two of three NonVoting nodes dial out, the first among them, if the plan has such nodes.
// The earlier release of an upgrade would refuse them.
func (p *plan) configurePorts(r *rand.Rand, node int, cfg *copycat.Config) {
	p.ports.configure(r, node, cfg)
	if p.on["dial-out"] && !p.on["upgrade"] && cfg.NonVoting && (node-p.voters)%3 != 2 {
		cfg.Hostname = ""
	}
}

// newRouterAddress strikes all nodes that dial out.
func newRouterAddress(_ context.Context, c *virtual.Cluster, _ virtual.Strike) {
	for _, p := range c.Running() {
		if p.Node.Status().DialsOut {
			c.MoveBehindNAT(p.Index)
		}
	}
}

func (p ports) configure(r *rand.Rand, node int, cfg *copycat.Config) {
	if p == mixedPorts {
		p = virtual.Pick(r, twoPorts, singlePorts, namedPorts)
	}
	cfg.SinglePort, cfg.Hostname = p != twoPorts, virtual.Host(node)
	if p == namedPorts {
		cfg.Hostname = fmt.Sprintf("n%d.cluster.test", node)
	}
}
