package main

import (
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/copycat-replication/copycat/cmd/copycat/internal/display"
	"github.com/copycat-replication/copycat/internal/catalog"
	"github.com/copycat-replication/copycat/internal/control/operator"
)

// recoveryPlan is what one run of recover changes, and what it cannot bring back.
type recoveryPlan struct {
	reports  []operator.Report
	chosen   []operator.Case
	skipped  []operator.Case
	orphans  []operator.Orphan
	unlisted bool              // no catalog was readable, so orphans is incomplete
	witness  *operator.Witness // nil without -ask
	peers    []operator.Peer
}

// summary follows the tables of the single structures, which may be thousands.
func (p *recoveryPlan) summary() string {
	var b strings.Builder
	switch n := len(p.chosen); {
	case n == 0:
		b.WriteString("\nnothing to recover\n")
	case slices.ContainsFunc(p.chosen, func(c operator.Case) bool { return c.Catalog }):
		fmt.Fprintf(&b, "\nPlan: recover the catalog and %d structure(s), leave %d alone.\n", n-1, len(p.skipped))
	default:
		fmt.Fprintf(&b, "\nPlan: recover %d structure(s), leave %d alone.\n", n, len(p.skipped))
	}
	for _, peer := range p.peers {
		switch peer.State {
		case operator.PeerEmpty:
			fmt.Fprintf(&b, "EMPTY NODE at %s: %s has no replicas, and can keep running.\n", peer.Address, peer.NodeID)
		case operator.PeerUnidentified:
			if p.witness == nil || !p.witness.Covers(peer) {
				fmt.Fprintf(&b, "UNIDENTIFIED process at %s: it may be a node with replicas. To check, pass -cluster-key-file, or without a key run this as the nodes' user.\n", peer.Address)
			}
		case operator.PeerForeign:
			fmt.Fprintf(&b, "OTHER CLUSTER at %s: %s will not rejoin by itself, and its data cannot be merged.\n", peer.Address, peer.NodeID)
		}
	}
	p.describeBetterCopies(&b)
	p.describeOrphans(&b)
	printElsewhere(&b, p.reports)
	return b.String()
}

func (p *recoveryPlan) describeBetterCopies(b *strings.Builder) {
	for _, c := range p.skipped {
		if better := c.Better(); better != nil && c.Ended == "" && !c.HasQuorum() && !better.Group.IsRecovered() {
			fmt.Fprintf(b, "BETTER COPY of %s in %s: it is left alone here. Run recover on that node too.\n", caseName(c), better.Dir)
		}
	}
	for _, c := range p.chosen {
		name := caseName(c)
		if better := c.Better(); better != nil {
			fmt.Fprintf(b, "BETTER COPY of %s in %s: -force discards what only that one has.\n", name, better.Dir)
		}
		if len(c.Running) > 0 {
			fmt.Fprintf(b, "RUNNING COPY of %s on %s: it may have more. To compare, stop that node and pass a copy of its directory.\n", name, strings.Join(c.Running, ", "))
		}
	}
}

func (p *recoveryPlan) describeOrphans(b *strings.Builder) {
	structures, labels := false, operator.Labels(p.reports)
	for _, o := range p.orphans {
		switch {
		case o.Accounted:
		case o.Group.Structure == catalog.ID:
			b.WriteString("NO REPLICA of the catalog was found. Run recover on a survivor that has one, or restore a backup.\n")
		default:
			structures = true
			fmt.Fprintf(b, "NO REPLICA of %s was found that can be used. It was on %v.\n", o.Group.Structure.String()+display.Named(labels[o.Group.Structure].Name), o.Nodes)
		}
	}
	if structures {
		b.WriteString("  Such a structure is LOST unless another node or a backup has it. Once the cluster runs, copycat forget frees its ID.\n")
	}
	if p.unlisted {
		b.WriteString("No catalog could be read to its end, so structures without a replica here are not listed.\n")
	}
}

// printNextSteps says how the cluster grows back.
func (p *recoveryPlan) printNextSteps(out io.Writer) {
	peer := "this node"
	if own := p.reports[0].Identity.Addresses; len(own) > 0 {
		peer += " (last at " + own[0] + ")"
	}
	_, _ = fmt.Fprintf(out, `recorded in %s. Start the node: other nodes get replicas again.
A node that was started empty and without peers has founded another cluster. Stop it, move its directory away,
and start it with %s as its peer.
`, operator.RecordFile, peer)
}
