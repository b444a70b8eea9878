package node

import (
	"cmp"
	"maps"
	"net"
	"net/netip"
	"slices"
	"strconv"
	"strings"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/node/disk/datadir"
	"github.com/copycat-replication/copycat/internal/sys/oneport"
)

func isName(host string) bool {
	_, err := netip.ParseAddr(host)
	return err != nil
}

// lastSeen returns transport.Config.LastSeen. The program's dialer gets names only.
func (n *Node) lastSeen(network *oneport.Port) func(id.Node) (string, bool) {
	if network.Dialer != nil {
		return nil
	}
	return func(other id.Node) (string, bool) {
		address, known := n.peers.LastSeen(other)
		if host, _, _ := net.SplitHostPort(address); known && isName(host) {
			return network.LastAddress(address)
		}
		return address, known
	}
}

// keepLastAddresses carries the addresses of named peers across restarts. Without them, a node that restarts while
// its name server is down would take those peers for lost.
func (n *Node) keepLastAddresses(self datadir.Identity, network *oneport.Port) {
	for name, address := range self.LastAddresses {
		network.Recall(name, address)
	}
	n.running.Go(func() { n.repeat(nil, func() { n.storeLastAddresses(network) }) })
}

func (n *Node) storeLastAddresses(network *oneport.Port) {
	stored, last := n.stores.Dir.Identity(), make(map[string]string)
	for _, name := range stored.NamedPeers {
		if address, known := network.LastAddress(name); known {
			last[name] = address
		}
	}
	if maps.Equal(last, stored.LastAddresses) {
		return
	}
	if err := n.stores.Dir.Change(func(i *datadir.Identity) { i.LastAddresses = last }); err != nil {
		n.log.Debug("addresses of named peers not stored, will try again", "error", err)
	}
}

// formerAddresses returns where the original of this directory may gossip, if the directory is a copy. The original
// may have switched to a single port since, and a lone node has no peer that would tell. ip and port are this process's.
func (n *Node) formerAddresses(self datadir.Identity, ip string, port int) []string {
	if len(self.Addresses) == 0 || len(self.Peers) > 0 {
		return self.Addresses
	}
	dataPort := func(host string, port int) string {
		return net.JoinHostPort(host, strconv.Itoa(cmp.Or(n.config.AdvertiseCopyCatPort, port)))
	}
	host, _, _ := net.SplitHostPort(self.Addresses[0])
	if former := dataPort(host, self.CopyCatPort); former != dataPort(ip, port) && !slices.Contains(self.Addresses, former) {
		return append(slices.Clip(self.Addresses), former)
	}
	return self.Addresses
}

// remember keeps the addresses of peers for the next start.
func (n *Node) remember(addresses []string) {
	var named []string
	for i, address := range addresses {
		if name, marked := strings.CutPrefix(address, oneport.NamedPrefix); marked {
			addresses[i], named = name, append(named, name)
		}
	}
	slices.Sort(addresses)
	if err := n.stores.Dir.Change(func(i *datadir.Identity) { i.Peers, i.NamedPeers = slices.Compact(addresses), named }); err != nil {
		n.log.Warn("addresses of peers not stored", "error", err)
	}
}

// remembered returns what remember was given last.
func remembered(self datadir.Identity) []string {
	addresses := slices.Clone(self.Peers)
	for i, address := range addresses {
		if slices.Contains(self.NamedPeers, address) {
			addresses[i] = oneport.NamedPrefix + address
		}
	}
	return addresses
}
