package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/internal/control/operator"
	"github.com/copycat-replication/copycat/internal/node/config/setting"
	"github.com/copycat-replication/copycat/internal/node/creds/userkey"
)

var errQuorumMayLive = errors.New("a quorum may be alive, nothing was changed")

// probeKey reads the cluster key from a file, or else from the environment that a node reads. It is nil if there is none.
func probeKey(file string) ([]byte, error) {
	if file != "" {
		return readKeyFile(file)
	}
	// A program may use these variables in its own way, and most recoveries need no key. One that
	// does is refused later, and asks for the file.
	key, err := copycat.ParseClusterKey(os.Getenv("COPYCAT_CLUSTER_KEY"))
	if file = strings.TrimSpace(os.Getenv("COPYCAT_CLUSTER_KEY_FILE")); file != "" {
		key, err = readKeyFile(file)
	}
	if err != nil {
		key = nil
	}
	return key, nil
}

// keys returns those that the peers may have. Without a given key, they are Insecure or use the user's key.
func (q *question) keys() [][]byte {
	if user, _ := userkey.Stored(); user != nil && q.key == nil { // without it, such a node is unidentified
		return [][]byte{nil, user.Bytes}
	}
	return [][]byte{q.key}
}

func readKeyFile(file string) ([]byte, error) {
	data, err := setting.ReadFile(file)
	if err != nil {
		return nil, fmt.Errorf("-cluster-key-file: %w", err)
	}
	return copycat.ParseClusterKey(string(data))
}

// checkRunning reports all running nodes that stand against the plan at once, the directory's own included.
func (q *question) checkRunning(ctx context.Context, p *recoveryPlan) error {
	locked := operator.CheckStopped(q.dirs[0])
	if q.running == askNone {
		return locked
	}
	if p.witness != nil && p.witness.HasCatalog {
		return errors.Join(locked, q.checkUnheard(p))
	}
	p.peers = slices.DeleteFunc(operator.FindPeers(ctx, p.reports, q.keys()), func(peer operator.Peer) bool {
		return locked != nil && peer.NodeID == p.reports[0].Identity.NodeID
	})
	return errors.Join(locked, q.checkPeers(p))
}

// checkUnheard refuses if the witness could not ask a running node for its replica of a structure in the plan.
func (q *question) checkUnheard(p *recoveryPlan) error {
	for _, c := range p.chosen {
		if nodes := c.Unheard(); len(nodes) > 0 && !q.over.Lesser {
			return fmt.Errorf("%w:\n  %s may have replicas on running nodes that do not answer: %s\nRepair their credentials or links, or stop them (-force overrules this)",
				errQuorumMayLive, caseName(c), strings.Join(nodes, ", "))
		}
	}
	return nil
}

// checkPeers refuses if a peer may hold replicas that the plan does not know.
func (q *question) checkPeers(p *recoveryPlan) error {
	var lines []string
	for _, peer := range p.peers {
		if !peer.MayHoldReplicas() || p.witness != nil && (p.witness.Covers(peer) || p.witness.Outweighs(peer)) {
			continue
		}
		what := "node " + peer.NodeID + " runs and has replicas"
		switch peer.State {
		case operator.PeerHidden:
			if p.witness != nil { // it reaches its peers as this command cannot
				continue
			}
			what = fmt.Sprintf("a node may run: %v; if you have confirmed that all nodes are stopped, use -ask none", peer.Cause)
		case operator.PeerUnidentified:
			what = "a process answers but was not identified; if the cluster has a key, pass it with -cluster-key-file, and otherwise run this as the nodes' user"
		case operator.PeerUnreachable:
			what = "node " + peer.NodeID + " is unreachable, but others see it alive; if it has just stopped, retry in a minute"
		}
		lines = append(lines, fmt.Sprintf("  at %s, where a node of this cluster was: %s", peer.Address, what))
	}
	if len(lines) == 0 {
		return nil
	}
	remedy := "Add -ask with the data directory of a running node of this cluster. Or stop"
	if p.witness != nil {
		remedy = "The node on " + q.running + " cannot tell what they hold. Stop"
	}
	return fmt.Errorf("%w:\n%s\n%s these nodes, and pass\ncopies of the directories that survived after %s. For a copy that is to run apart from them, use -ask none",
		errQuorumMayLive, strings.Join(lines, "\n"), remedy, q.dirs[0])
}
