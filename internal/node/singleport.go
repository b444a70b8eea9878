package node

import (
	"net"
	"net/netip"
	"slices"
	"strings"
	"sync"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/node/disk/datadir"
	"github.com/copycat-replication/copycat/internal/sys/oneport"
)

func isName(host string) bool {
	_, err := netip.ParseAddr(host)
	return err != nil
}

// ownedListener closes the program's listener once. Both the transport and a start that fails close it.
type ownedListener struct {
	net.Listener
	close func() error
}

func ownListener(l net.Listener) net.Listener { return &ownedListener{l, sync.OnceValue(l.Close)} }

// Close implements net.Listener.
func (l *ownedListener) Close() error { return l.close() }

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
