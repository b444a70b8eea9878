package health

import (
	"fmt"
	"slices"
	"strings"

	"github.com/copycat-replication/copycat/gossip"
	"github.com/copycat-replication/copycat/internal/fault"
	"github.com/copycat-replication/copycat/internal/observe/condition"
	"github.com/copycat-replication/copycat/security"
)

func (f *Facts) reloadConditions() []Condition {
	return tlsCondition(condition.CredentialsNotReloaded, condition.Warning, f.ReloadFault,
		"complete or correct the file before the node restarts; until then it uses the previous keys or certificates")
}

// plainConditions reports the live nodes' postures while any of them accepts plain traffic.
func (f *Facts) plainConditions() []Condition {
	live := where(f.Nodes, func(o gossip.Node) bool { return o.Alive })
	if !slices.ContainsFunc(live, func(o gossip.Node) bool { return o.Security.AcceptsPlain() }) {
		return nil
	}
	var groups []string
	for rest := live; len(rest) > 0; {
		p := rest[0].Security
		same := where(rest, func(o gossip.Node) bool { return o.Security == p })
		groups = append(groups, fmt.Sprintf("key %s and TLS %s on %s", stageNames[p.Key], stageNames[p.TLS], listNodes(same)))
		rest = where(rest, func(o gossip.Node) bool { return o.Security != p })
	}
	return []Condition{{
		Kind: condition.PlainTraffic, Severity: condition.Warning, Remedy: f.nextSecurityStep(live),
		Cause: fmt.Errorf("%w: the cluster accepts plain traffic: %s", fault.ErrConfig, strings.Join(groups, "; ")),
	}}
}

var stageNames = map[security.Stage]string{security.Off: "off", security.Accepting: "accept", security.Preferring: "prefer", security.Required: "strict"}

// nextSecurityStep says what to do next to switch on the protections that are optional somewhere.
func (f *Facts) nextSecurityStep(live []gossip.Node) string {
	const wait = "the next step is not safe yet: "
	key := slices.ContainsFunc(live, func(o gossip.Node) bool { return o.Security.Key.Optional() })
	tls := slices.ContainsFunc(live, func(o gossip.Node) bool { return o.Security.TLS.Optional() })
	at := func(s security.Stage) []gossip.Node {
		return where(live, func(o gossip.Node) bool { return key && o.Security.Key == s || tls && o.Security.TLS == s })
	}
	if off := at(security.Off); len(off) > 0 {
		return fmt.Sprintf("%sfirst restart %s with the credentials and SecurityMode %q", wait, listNodes(off), security.Accept)
	}
	if down := where(f.Expected, func(o gossip.Node) bool { return !o.Alive && !o.Left && !o.NonVoting }); len(down) > 0 {
		return fmt.Sprintf("%sfirst start or remove %s, whose settings are unknown", wait, listNodes(down))
	}
	accepting := at(security.Accepting)
	if len(accepting) == 0 {
		return fmt.Sprintf("it is safe to restart %s with SecurityMode %q", listNodes(at(security.Preferring)), security.Strict)
	}
	if slices.ContainsFunc(accepting, func(o gossip.Node) bool { return o.ID == f.Self }) {
		for _, peer := range f.Peers {
			if r := f.Rehearsals[peer.ID]; r.Err != nil {
				return fmt.Sprintf("%sa secured connection to node %s fails, so check both nodes' credentials: %v", wait, peer.ID, r.Err)
			} else if !r.Reached {
				return fmt.Sprintf("%sthis node is still testing its credentials with node %s", wait, peer.ID)
			}
		}
	}
	return fmt.Sprintf("it is safe to restart %s with SecurityMode %q", listNodes(accepting), security.Prefer)
}

func where(nodes []gossip.Node, keep func(gossip.Node) bool) []gossip.Node {
	return slices.DeleteFunc(slices.Clone(nodes), func(o gossip.Node) bool { return !keep(o) })
}

// maxListedNodes bounds the nodes that one phrase names.
const maxListedNodes = 5

func listNodes(nodes []gossip.Node) string {
	var listed []string
	for _, o := range nodes[:min(len(nodes), maxListedNodes)] {
		listed = append(listed, "node "+o.ID.String())
	}
	if more := len(nodes) - len(listed); more > 0 {
		listed = append(listed, fmt.Sprint(more, " more"))
	}
	return strings.Join(listed, ", ")
}
