package copycat

import (
	"cmp"
	"context"
	"errors"
	"math/rand/v2"
	"net"
	"slices"
	"strconv"
	"time"

	"github.com/copycat-replication/copycat/internal/fault"
)

const (
	// ownLookupPause is the pause before a Hostname that does not resolve is looked up again. That
	// goes on for JoinTimeout: a resolver may cache the miss of a new pod's name for 30 s.
	ownLookupPause = 500 * time.Millisecond
	// peerLookup bounds the time for names of peers in checkReach.
	peerLookup = 5 * time.Second
)

// findAddress returns the IP address that Hostname stands for, where others can reach it.
func (n *node) findAddress() (string, error) {
	own, err := n.ownAddress()
	if err != nil {
		return "", fault.Config("Hostname %q does not resolve on this machine: %w", n.cfg.Hostname, err)
	}
	return own, n.checkReach(own)
}

// ownAddress is the IP address that Hostname stands for: an IPv4 address, if there is one,
// unless BindAddress is of the other kind. Which kind comes first depends on the machine,
// and nodes that listen on different kinds do not reach each other.
func (n *node) ownAddress() (string, error) {
	is4 := func(a string) bool { return net.ParseIP(a).To4() != nil }
	want4 := n.cfg.BindAddress == "" || is4(n.cfg.BindAddress)
	ctx, cancel := context.WithTimeout(n.ctx, n.cfg.JoinTimeout)
	defer cancel()
	for {
		found, err := n.env.lookup(ctx, n.cfg.Hostname) // an address is its own result
		if err == nil {
			i := slices.IndexFunc(found, func(a string) bool { return is4(a) == want4 })
			return found[max(i, 0)], nil
		}
		n.log.Warn("Hostname does not resolve", "error", err)
		select {
		case <-time.After(ownLookupPause):
		case <-ctx.Done():
			return "", err
		}
	}
}

// checkReach refuses a Hostname that only this machine can reach, as the default is,
// where a peer is on another one. That node would answer, and never reach this one.
func (n *node) checkReach(own string) error {
	if !net.ParseIP(own).IsLoopback() {
		return nil
	}
	if bind := net.ParseIP(n.cfg.BindAddress); bind != nil && !bind.IsLoopback() {
		n.log.Warn("nodes of other machines cannot reach this one at its Hostname", "hostname", n.cfg.Hostname, "address", own)
	}
	ctx, cancel := context.WithTimeout(n.ctx, peerLookup)
	defer cancel()
	for _, peer := range n.cfg.PeersToContact {
		host, _, err := net.SplitHostPort(peer)
		if err != nil {
			return err
		}
		// A peer that cannot be found now says nothing: it is tried again later.
		if found, err := n.env.lookup(ctx, host); err == nil && !slices.ContainsFunc(found, isOfThisMachine) {
			return fault.Config("Hostname %q stands for %s, which is this machine's alone, and the peer %s is on another one: set Hostname to the address by which that one reaches this node", n.cfg.Hostname, own, peer)
		}
	}
	return nil
}

// advertised is the address by which other nodes reach a bound port. forwarded is 0 if they use it directly.
func (n *node) advertised(forwarded, bound int) string {
	return net.JoinHostPort(n.cfg.Hostname, strconv.Itoa(cmp.Or(forwarded, bound)))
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
		if err := try(before); !errors.Is(err, ErrAddressInUse) {
			return err
		}
	}
	var err error
	for range portTries {
		if err = try(lowestFreePort + rand.IntN(highestFreePort-lowestFreePort+1)); !errors.Is(err, ErrAddressInUse) {
			return err
		}
	}
	return err
}
