package nodeconfig

import (
	"fmt"
	"net"

	"github.com/copycat-replication/copycat/internal/fault"
	"github.com/copycat-replication/copycat/security"
)

// CheckExposure refuses a node that other machines can reach, unless it has a key or is Insecure. Certificates do not
// count, because they leave gossip open. own is the IP address that Hostname stands for, or "" if it is not looked up.
func (c *Config) CheckExposure(own string) error {
	exposed := c.exposure(own)
	if exposed == "" || len(c.ClusterKey) > 0 || c.Insecure {
		return nil
	}
	accept, prefer := security.Accept, security.Prefer
	if c.TLS != nil {
		accept, prefer = security.AcceptKey, security.PreferKey
	}
	return fault.Config("%s, and without a ClusterKey anyone who reaches this node could join its cluster. "+
		"Give all nodes the same key (-cluster-key-file); \"copycat keygen cluster.key\" creates one. "+
		"A cluster that runs without a key adds it in three rolling restarts, with SecurityMode %q, %q and %q. "+
		"To run without a key deliberately, set Insecure (-insecure)", exposed, accept, prefer, security.Strict)
}

// IsExposed reports whether other machines may reach the node. own is as for CheckExposure.
func (c *Config) IsExposed(own string) bool { return c.exposure(own) != "" }

// exposure says through which setting other machines may reach the node, or returns "".
func (c *Config) exposure(own string) string {
	hostIsLocal := net.ParseIP(own).IsLoopback() || own == "" && c.Hostname == "localhost"
	switch {
	case !hostIsLocal:
		return fmt.Sprintf("Hostname %q is not on loopback", c.Hostname)
	case c.BindAddress != "" && !net.ParseIP(c.BindAddress).IsLoopback():
		return "BindAddress " + c.BindAddress + " is not on loopback"
	case c.Listener != nil:
		return listenerExposure(c.Listener.Addr())
	}
	return ""
}

// listenerExposure trusts only a socket's own type of address. Any other may be what the program advertises, or an overlay's.
func listenerExposure(address net.Addr) string {
	switch tcp, isTCP := address.(*net.TCPAddr); {
	case !isTCP || tcp == nil:
		return fmt.Sprintf("the address of Listener is a %T and not a *net.TCPAddr on loopback", address)
	case !tcp.IP.IsLoopback():
		return fmt.Sprintf("the address of Listener, %s, is not on loopback", tcp)
	}
	return ""
}
