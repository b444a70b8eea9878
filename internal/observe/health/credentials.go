package health

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/copycat-replication/copycat/gossip"
	"github.com/copycat-replication/copycat/internal/node/rpc"
	"github.com/copycat-replication/copycat/internal/observe/condition"
	"github.com/copycat-replication/copycat/security"
)

func (f *Facts) expiryConditions() []Condition {
	return tlsCondition(condition.CertificateExpiring, condition.Warning, f.Certificates.Expiring(f.Now),
		"renew the certificate (copycat certs -renew), or roll the CA (copycat certs -add-ca), before new connections fail")
}

// rejectionConditions names the peers whose credentials do not fit this node's. others are the other rules' findings.
func (f *Facts) rejectionConditions(others []Condition) []Condition {
	var rejections []string
	for _, peer := range f.Peers {
		switch r := f.Probes[peer.ID]; {
		case r.Err == nil || r.silent():
		case rpc.IsRejection(r.Err):
			rejections = append(rejections, fmt.Sprintf("node %s: %v", peer.ID, r.Err))
		case f.Config.TLS == nil && peer.Security.TLS == security.Required:
			rejections = append(rejections, fmt.Sprintf("node %s requires TLS, and this node has none", peer.ID))
		}
	}
	// A process with another key cannot say who it is. While no node is missed, it has only reused an address.
	missed := slices.ContainsFunc(f.Expected, func(o gossip.Node) bool { return !o.Alive && !o.Left }) ||
		len(f.Peers) == 0 && slices.ContainsFunc(others, func(c Condition) bool { return c.Kind.FollowsFromCredentials() })
	for _, c := range f.GossipConflicts {
		if c.Kind == gossip.OtherKey && missed && !slices.ContainsFunc(f.Peers, func(o gossip.Node) bool { return o.Address == c.Address }) {
			rejections = append(rejections, fmt.Sprintf("the node at %s has another cluster key, or only one side has one", c.Address))
		}
	}
	if len(rejections) == 0 {
		return nil
	}
	if more := len(rejections) - maxListedNodes; more > 0 {
		rejections = append(rejections[:maxListedNodes], fmt.Sprint(more, " more"))
	}
	return tlsCondition(condition.CredentialsRejected, condition.Warning,
		errors.New("keys or certificates do not match: "+strings.Join(rejections, "; ")),
		f.rejectionRemedy())
}

func (f *Facts) rejectionRemedy() string {
	const certificates = "valid certificates from the same CA; copycat status on the other node shows faults of its certificate"
	switch {
	case f.UserKeyAdvice == "":
		return "give both nodes the same ClusterKey, and " + certificates
	case f.Config.TLS == nil:
		return f.UserKeyAdvice
	}
	return f.UserKeyAdvice + "; both nodes also need " + certificates
}

// blameCredentials makes a fault of the credentials as severe as its consequences, so that it is listed first, and
// points their remedies to it. The nodes and their data are intact, so recovery or removal would only do harm.
func blameCredentials(found []Condition) []Condition {
	if !slices.ContainsFunc(found, func(c Condition) bool { return c.Kind.IsAboutCredentials() }) {
		return found
	}
	critical := false
	for i, c := range found {
		if c.Kind.FollowsFromCredentials() {
			found[i].Remedy, critical = condition.CredentialsRemedy, critical || c.Severity == condition.Critical
		}
	}
	for i, c := range found {
		if critical && c.Kind.IsAboutCredentials() {
			found[i].Severity = condition.Critical
		}
	}
	return found
}
