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
	return fault.Config("%s is not on loopback, and without a ClusterKey anyone who reaches this node could join its cluster. "+
		"Give all nodes the same key (-cluster-key-file); \"copycat keygen cluster.key\" creates one. "+
		"A cluster that runs without a key adds it in three rolling restarts, with SecurityMode %q, %q and %q. "+
		"To run without a key deliberately, set Insecure (-insecure)", exposed, accept, prefer, security.Strict)
}

// exposure names a setting through which other machines can reach the node, or returns "".
func (c *Config) exposure(own string) string {
	hostIsLocal := net.ParseIP(own).IsLoopback() || own == "" && c.Hostname == "localhost"
	switch {
	case !hostIsLocal:
		return fmt.Sprintf("Hostname %q", c.Hostname)
	case c.BindAddress != "" && !net.ParseIP(c.BindAddress).IsLoopback():
		return "BindAddress " + c.BindAddress
	case c.Listener != nil && !listensOnLoopback(c.Listener):
		return "the address of Listener"
	}
	return ""
}

func listensOnLoopback(l net.Listener) bool {
	address, isTCP := l.Addr().(*net.TCPAddr)
	return isTCP && address != nil && address.IP.IsLoopback()
}
