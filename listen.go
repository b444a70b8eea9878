package copycat

import (
	"cmp"
	"net"

	"github.com/copycat-replication/copycat/catalog"
	"github.com/copycat-replication/copycat/gossip"
	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/datadir"
	"github.com/copycat-replication/copycat/placement"
	"github.com/copycat-replication/copycat/transport"
)

// engineCalls is how many calls about other groups a node serves at least, however many wait for the catalog.
const engineCalls = 128

// listen opens the two ports. A port that was chosen freely once is kept, so
// that a restarted node is where the others look for it. own is this node's address.
func (n *node) listen(self datadir.Identity, own string) error {
	bind := cmp.Or(n.cfg.BindAddress, own)
	err := listenOnPort(n.cfg.CopyCatPort, self.CopyCatPort, func(port int) (err error) {
		n.transport, err = transport.New(transport.Config{
			Node: self.Node, Incarnation: self.Incarnation, Cluster: n.clusterWhenReady, RaiseIncarnation: n.raiseIncarnation,
			BindAddress: bind, Port: port, TLS: n.cfg.TLS, Key: n.cfg.ClusterKey, OtherKeys: n.cfg.OtherClusterKeys,
			Resolve: n.resolve, LastSeen: n.lastSeen, Handler: inbound{n}, Logger: n.log, Compress: n.far,
			TotalQueueBytes: n.cfg.memoryShares().unsent,
			MaxCalls:        2 * (catalog.MaxServed + engineCalls + maxServiceCalls), // one node gets half
		})
		return err
	})
	if err != nil {
		return err
	}
	port := n.transport.Addr().(*net.TCPAddr).Port
	var gossipPort int
	err = listenOnPort(n.cfg.GossipPort, self.GossipPort, func(candidate int) error {
		gossipPort = candidate
		g, err := gossip.Start(gossip.Config{
			Node: self.Node, Incarnation: self.Incarnation, Cluster: self.Cluster,
			BindAddress: bind, BindPort: gossipPort, AdvertiseHost: n.cfg.Hostname, AdvertiseAddress: own,
			AdvertisePort: n.cfg.AdvertiseGossipPort, TransportPort: cmp.Or(n.cfg.AdvertiseCopyCatPort, port),
			Name: n.cfg.NodeName, DataCenter: n.cfg.DataCenter, Rack: n.cfg.Rack, Capacity: n.cfg.Capacity, NonVoting: n.cfg.NonVoting, Version: protocolVersion,
			Peers: n.cfg.PeersToContact, Remembered: self.Peers, Key: n.cfg.ClusterKey, OtherKeys: n.cfg.OtherClusterKeys, Profile: n.cfg.Profile, Logger: n.log,
			Remember: n.remember, Addresses: self.Addresses, Introduce: n.introduce, Withdraw: n.withdraw,
		})
		if err == nil {
			n.gossip.Store(g)
		}
		return err
	})
	if err != nil {
		return err
	}
	if self.CopyCatPort == port && self.GossipPort == gossipPort {
		return nil
	}
	return n.dir.Change(func(i *datadir.Identity) { i.CopyCatPort, i.GossipPort = port, gossipPort })
}

// clusterWhenReady is the transport's question whom to talk to: nobody, until
// the node can answer, or after it has withdrawn.
func (n *node) clusterWhenReady() id.Cluster {
	if !n.ready.Load() || n.tenure.withdrawn.Load() {
		return id.Cluster{}
	}
	return n.dir.Identity().Cluster
}

// known is what gossip knows of a node, once it runs.
func (n *node) known(other id.Node) (gossip.Node, bool) {
	if g := n.gossip.Load(); g != nil {
		return g.Node(other)
	}
	return gossip.Node{}, false
}

func (n *node) resolve(other id.Node) (string, bool) {
	found, ok := n.known(other)
	return found.Transport, ok && found.Transport != ""
}

// lastSeen is a node's port at the IP address under which it gossips.
func (n *node) lastSeen(other id.Node) (string, bool) {
	found, _ := n.known(other)
	ip, _, ipErr := net.SplitHostPort(found.Address)
	_, port, portErr := net.SplitHostPort(found.Transport)
	return net.JoinHostPort(ip, port), ipErr == nil && portErr == nil
}

// far tells whether a node is in another data center: what goes there crosses
// a link that is dearer than the processor time of compression.
func (n *node) far(other id.Node) bool {
	found, ok := n.known(other)
	return ok && !placement.SameDataCenter(found.DataCenter, n.cfg.DataCenter)
}

// remember keeps the addresses of peers for the next start.
func (n *node) remember(addresses []string) {
	if err := n.dir.Change(func(i *datadir.Identity) { i.Peers = addresses }); err != nil {
		n.log.Warn("addresses of peers not stored", "error", err)
	}
}
