package node

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"slices"
	"strconv"
	"syscall"
	"time"

	"github.com/copycat-replication/copycat/gossip"
	"github.com/copycat-replication/copycat/internal/fault"
	"github.com/copycat-replication/copycat/internal/sys/errno"
	"github.com/copycat-replication/copycat/internal/sys/pace"
	"github.com/copycat-replication/copycat/internal/transport"
)

const (
	// ownLookupPause is the pause before a Hostname that does not resolve is looked up again. That
	// goes on for JoinTimeout: a resolver may cache the miss of a new pod's name for 30 s.
	ownLookupPause = 500 * time.Millisecond
	// peerLookup bounds the time for names of peers in checkReach.
	peerLookup = 5 * time.Second
)

// findAddress returns the IP address that Hostname stands for, where others can reach it. A node that is dialed by
// name and knows where to listen does not depend on that address, so it may be "" then, or one of loopback.
func (n *Node) findAddress() (string, error) {
	c := n.config
	needsNoBind := c.Listener != nil || c.BindAddress != ""
	switch {
	case c.Dial != nil && !isName(c.Hostname):
		return c.Hostname, nil
	case c.Dial != nil && needsNoBind:
		return "", nil
	case n.isDialedByName() && needsNoBind:
		ctx, cancel := context.WithTimeout(n.ctx, peerLookup)
		defer cancel()
		found, err := n.env.Lookup(ctx, c.Hostname) // only for claimID
		if n.unresolved = err; err != nil {
			return "", nil
		}
		return n.preferredAddress(found), nil
	}
	own, err := n.ownAddress()
	if err != nil {
		return "", fault.Config("Hostname %q does not resolve on this machine: %w", n.config.Hostname, err)
	}
	return own, n.checkReach(own)
}

// isDialedByName reports whether the other nodes look Hostname up for themselves.
func (n *Node) isDialedByName() bool {
	return n.config.SinglePort && isName(n.config.Hostname) && n.config.Hostname != "localhost"
}

// preferredAddress chooses among the addresses of Hostname: an IPv4 address, if there is one,
// unless BindAddress is of the other kind. Which kind comes first depends on the machine,
// and nodes that listen on different kinds do not reach each other.
func (n *Node) preferredAddress(found []string) string {
	is4 := func(a string) bool { return net.ParseIP(a).To4() != nil }
	want4 := n.config.BindAddress == "" || is4(n.config.BindAddress)
	return found[max(slices.IndexFunc(found, func(a string) bool { return is4(a) == want4 }), 0)]
}

// ownAddress waits until Hostname resolves, and returns its IP address.
func (n *Node) ownAddress() (string, error) {
	ctx, cancel := context.WithTimeout(n.ctx, n.config.JoinTimeout)
	defer cancel()
	for {
		found, err := n.env.Lookup(ctx, n.config.Hostname) // an address is its own result
		if err == nil {
			return n.preferredAddress(found), nil
		}
		n.log.Warn("Hostname does not resolve", "error", err)
		if pace.Sleep(ctx, ownLookupPause) != nil {
			return "", err
		}
	}
}

// checkReach refuses a Hostname that only this machine can reach, as the default is,
// where a peer is on another one. That node would answer, and never reach this one.
func (n *Node) checkReach(own string) error {
	if !net.ParseIP(own).IsLoopback() || n.config.Dial != nil {
		return nil
	}
	if bind := net.ParseIP(n.config.BindAddress); bind != nil && !bind.IsLoopback() {
		n.log.Warn("nodes of other machines cannot reach this one at its Hostname", "hostname", n.config.Hostname, "address", own)
	}
	ctx, cancel := context.WithTimeout(n.ctx, peerLookup)
	defer cancel()
	for _, peer := range n.config.PeersToContact {
		host, _, err := net.SplitHostPort(peer)
		if err != nil {
			return err
		}
		// A peer that cannot be found now says nothing: it is tried again later.
		if found, err := n.env.Lookup(ctx, host); err == nil && !slices.ContainsFunc(found, isOfThisMachine) {
			return fault.Config("Hostname %q stands for %s, which is this machine's alone, and the peer %s is on another one: set Hostname to the address by which that one reaches this node", n.config.Hostname, own, peer)
		}
	}
	return nil
}

// advertised is the address by which other nodes reach a bound port. forwarded is 0 if they use it directly.
func (n *Node) advertised(forwarded, bound int) string {
	return net.JoinHostPort(n.config.Hostname, strconv.Itoa(cmp.Or(forwarded, bound)))
}

// isOfThisMachine reports whether an IP address may be one of this machine.
func isOfThisMachine(address string) bool {
	ip := net.ParseIP(address)
	if ip.IsLoopback() || ip.IsUnspecified() {
		return true
	}
	own, err := net.InterfaceAddrs()
	return err != nil || slices.ContainsFunc(own, func(a net.Addr) bool {
		n, ok := a.(*net.IPNet)
		return ok && n.IP.Equal(ip)
	})
}

// A port that this node may choose comes from below the range that operating
// systems give to outgoing connections (32768 up on Linux, 49152 up elsewhere).
// One from that range would often be in use by somebody's connection when the
// node comes back and wants it again.
const (
	lowestFreePort  = 15000
	highestFreePort = 32767
	portTries       = 64
)

// listenOnPort calls listen with the configured port; or, where that is 0,
// with the one used before, and if that was taken meanwhile, with free ones.
func listenOnPort(configured, before int, listen func(port int) error) error {
	try := func(port int) error { return listenError(listen(port)) }
	if configured != 0 {
		return try(configured)
	}
	if before != 0 {
		if err := try(before); !errors.Is(err, fault.ErrAddressInUse) {
			return err
		}
	}
	var err error
	for range portTries {
		if err = try(lowestFreePort + rand.IntN(highestFreePort-lowestFreePort+1)); !errors.Is(err, fault.ErrAddressInUse) {
			return err
		}
	}
	return err
}

// listenError makes the errors of the two layers that listen those of the root package.
func listenError(err error) error {
	switch {
	case err == nil || errors.Is(err, fault.ErrAddressInUse):
		return err
	case errors.Is(err, transport.ErrAddressInUse), errors.Is(err, gossip.ErrAddressInUse):
		return fault.Also(err, fault.ErrAddressInUse)
	case errors.Is(err, gossip.ErrConfig), errors.Is(err, gossip.ErrNoAddress):
		return fmt.Errorf("%w: %w", fault.ErrConfig, err)
	case errno.Is(err, syscall.EADDRNOTAVAIL):
		return fmt.Errorf("%w: %w (set BindAddress to an address of this machine, or to 0.0.0.0 for all)", fault.ErrListen, err)
	}
	return fmt.Errorf("%w: %w", fault.ErrListen, err)
}
