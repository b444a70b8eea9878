package node

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"slices"
	"time"

	"github.com/copycat-replication/copycat/gossip"
	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/fault"
	"github.com/copycat-replication/copycat/internal/node/creds/certs"
	"github.com/copycat-replication/copycat/internal/node/creds/rotation"
	"github.com/copycat-replication/copycat/internal/node/disk/datadir"
	"github.com/copycat-replication/copycat/internal/node/rpc"
	"github.com/copycat-replication/copycat/security"
)

// openCredentials sets the node's credentials and its posture. The user's key is always strict, but the data directory
// does not record it: the node may start with any ClusterKey later, or with Insecure.
func (n *Node) openCredentials(self datadir.Identity) error {
	var established security.Protection
	n.posture, established = n.config.SecurityMode.Resolve(n.config.Credentials(), self.Established)
	if err := n.config.CheckPosture(n.posture); err != nil {
		return fault.Config("%w", err)
	}
	required, err := rotation.StillRequired(self, n.posture)
	n.required = rotation.Required(n.posture)
	if n.userKey != nil {
		n.config.ClusterKey, n.posture.Key = n.userKey.Bytes, security.Required
	}
	n.credentials = rotation.New(n.config)
	if err != nil || established == self.Established && self.Required != nil && slices.Equal(required, self.Required) {
		return err
	}
	return n.stores.Dir.Change(func(i *datadir.Identity) { i.Established, i.Required = established, required })
}

// recordRequired stores the strict protections once a peer has accepted them. Until then they may be a mistake,
// which the operator must be able to take back.
func (n *Node) recordRequired() {
	if slices.Equal(n.required, n.stores.Dir.Identity().Required) {
		return
	}
	if err := n.stores.Dir.Change(func(i *datadir.Identity) { i.Required = n.required }); err != nil {
		n.log.Debug("required protections not stored, will try again", "error", err)
	}
}

// followCredentials reloads the credential files until Shutdown. Both ports must be open.
func (n *Node) followCredentials() {
	if n.credentials.HasFiles() {
		n.running.Go(func() { n.repeat(nil, func() { _ = n.ReloadCredentials() }) }) // a condition reports the error
	}
}

// ReloadCredentials reads the credential files now, and returns why some are not in use.
func (n *Node) ReloadCredentials() error {
	if !n.credentials.HasFiles() {
		return errors.New("this node has no key or certificate files")
	}
	if n.credentials.Reload(n.ctx, ports{n}) {
		n.log.Info("key and certificate files reloaded")
	}
	return n.credentials.Fault()
}

// ports implements rotation.Node.
type ports struct{ n *Node }

func (p ports) Use(c security.Credentials) error {
	if err := p.n.transport.ReplaceCredentials(c); err != nil || len(c.Key) == 0 {
		return err
	}
	return p.n.peers.Gossip().ReplaceKeys(c.Key, c.OtherKeys)
}

// A trial of a key asks keyTrialPeers at a time, and waits keyTrialTimeout for each.
const keyTrialPeers, keyTrialTimeout = 16, 3 * time.Second

// TryKey succeeds if every live peer accepts the key. It skips the peers that have no key yet.
func (p ports) TryKey(ctx context.Context, key []byte) error {
	keyed := slices.DeleteFunc(p.n.peers.Live(), func(o gossip.Node) bool {
		return p.n.posture.Key == security.Accepting && o.Security.Key == security.Off
	})
	try := func(ctx context.Context, o gossip.Node) error { return p.n.transport.Rehearse(ctx, o.ID, key) }
	for i, err := range rpc.Ask(ctx, rpc.Bounds{Timeout: keyTrialTimeout, Parallel: keyTrialPeers}, keyed, try) {
		if err != nil {
			return fmt.Errorf("node %s: %w", keyed[i].ID, err)
		}
	}
	return nil
}

// rehearse checks that the peers would accept the credentials that this node does not send yet.
func (n *Node) rehearse() {
	ready := slices.DeleteFunc(n.peers.Live(), func(o gossip.Node) bool { return !o.Security.Covers(n.posture) })
	n.health.Rehearse(n.ctx, ready, func(ctx context.Context, peer id.Node) error { return n.transport.Rehearse(ctx, peer, nil) })
}

// watchCertificates sets n.certificates, and keeps it current if files or callbacks supply them. Watching real
// handshakes would not do: connections outlive certificates, so a renewal would go unseen.
func (n *Node) watchCertificates(ownAddress string) {
	seen := n.credentials.Credentials().TLS
	own, static := certs.Static(cmp.Or(seen, &tls.Config{}))
	if n.certificates.Store(own); static && !n.credentials.HasFiles() {
		return
	}
	var asked time.Time
	refresh := func() {
		if c := n.credentials.Credentials().TLS; c != seen {
			seen = c
			own, static = certs.Static(c)
			n.certificates.Store(own)
		}
		if !static && (time.Since(asked) >= certs.Interval || cmp.Or(n.certificates.Load().Check(n.config, time.Now())) != nil) {
			asked = time.Now()
			n.certificates.Store(certs.Presented(n.ctx, seen, n.config.Hostname, net.ParseIP(ownAddress)))
		}
	}
	first := make(chan struct{})
	n.running.Go(func() {
		refresh()
		close(first)
		n.repeat(nil, refresh)
	})
	select {
	case <-first:
	case <-time.After(monitorInterval): // a callback may wait for the program to finish starting
	}
}
