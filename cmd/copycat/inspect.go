package main

import (
	"context"
	"fmt"
	"strings"

	"github.com/copycat-replication/copycat/cmd/copycat/internal/display"
	"github.com/copycat-replication/copycat/internal/control/operator"
	"github.com/copycat-replication/copycat/raftgroup"
)

// inspect shows what a data directory holds. Corruption is exitCorrupt, so that a script sees it.
func inspect(_ context.Context, t *task) error {
	t.flags.BoolVar(&t.json, "json", false, "print JSON")
	verify := t.flags.Bool("verify", false, "read every byte of the snapshots too")
	if err := t.parseDir("[FLAGS] DIR", "Shows what a data directory holds: log, replicas with their members, snapshots, and corruption.\n"+
		"It changes nothing. The node may run: then this is how things were a moment ago."); err != nil {
		return err
	}
	r, err := operator.Inspect(t.dir, *verify)
	if err != nil {
		return err
	}
	err = display.Show(t.out, t.json, r, printReport)
	if n := len(r.Damage); err == nil && n > 0 {
		err = exitError{fmt.Errorf("%s: corrupt in %d places", t.dir, n), exitCorrupt}
	}
	return err
}

func printReport(out *display.Printer, r operator.Report) {
	if i := r.Identity; i != nil {
		out.Line("node     %s (started %d times)\ncluster  %s\nports    %d, gossip %d\npeers    %s", i.NodeID, i.Incarnation, i.ClusterID, i.CopyCatPort, i.GossipPort, strings.Join(i.Peers, " "))
	}
	if len(r.Damage) == 0 {
		out.Line("corrupt  nothing found")
	}
	for _, d := range r.Damage {
		out.Line("CORRUPT  %s", d)
	}
	out.Line("")
	out.Row("SEGMENT", "BYTES", "USED", "LIVE ENTRIES")
	for _, s := range r.Segments {
		cells := []any{s.Name, s.Bytes, s.End, s.Live}
		if s.Damaged {
			cells = append(cells, "CORRUPT")
		}
		out.Row(cells...)
	}
	for _, g := range r.Groups {
		printGroup(out, g)
	}
	for _, e := range r.Extra {
		out.Line("\nextra    %s: nothing names it; the next start removes it", e)
	}
}

func printGroup(out *display.Printer, g operator.Group) {
	printGroupHeading(out, display.GroupName(g.Structure), g)
	if g.Phase == raftgroup.PhaseSuperseded {
		out.Line("  superseded: the group was recovered from another replica; this one is not used, and stays until copycat purge removes it")
	}
	if g.Phase == raftgroup.PhaseParked {
		out.Line("  parked: its group has removed it; it is no copy, and the running node erases it unless it joins the group again soon")
	}
	if g.Quarantined != "" {
		out.Line("  QUARANTINED: %s; it is not used, and stays until copycat purge removes it", g.Quarantined)
	}
	if g.Deleted {
		out.Line("  deleted: the replica waits to be removed")
	}
	out.Line("  term %d, vote %d, index %d to %d (term %d), commit stored %d, changes %d, sessions %d", g.Term, g.Vote, g.First, g.Last, g.LastTerm, g.Commit, g.Changes, g.Sessions)
	if g.Incomplete != "" {
		out.Line("  members as of index %d only: %s", g.MembersAsOf, g.Incomplete)
	}
	for _, m := range g.Members {
		out.Line("  member   replica %d on %s, %s", m.Replica, m.NodeID, display.MemberKind(m.Voter))
	}
	for _, s := range g.Snapshots {
		out.Line("  snapshot of %d changes, index %d, term %d, %d bytes, %s…, %s: %s", s.Commits, s.Index, s.Term, s.Bytes, s.Checksum, s.Named, s.State)
	}
	for _, c := range g.Cold {
		out.Line("  cold     index %d to %d, %d bytes", c.First, c.Last, c.Bytes)
	}
	for _, b := range g.Rebuilt {
		out.Line("  recovered %s as %s on %s at %s: %s", b.From, b.To, b.Node, display.Timestamp(b.At), b.Reason)
	}
}

func printGroupHeading(out *display.Printer, structure string, g operator.Group) {
	out.Line("\n%s@%s%s  replica %d, %s, log number %d", structure, g.Incarnation, display.Named(g.Name), g.Replica, g.Phase, g.Local)
	if g.SetAside != "" {
		out.Line("  QUARANTINED (corrupt): %s", g.SetAside)
	}
}
