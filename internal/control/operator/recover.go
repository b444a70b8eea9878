package operator

import (
	"cmp"
	"crypto/rand"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/catalog"
	"github.com/copycat-replication/copycat/internal/control/nodestatus"
	"github.com/copycat-replication/copycat/internal/majority"
	"github.com/copycat-replication/copycat/internal/node/cluster/timeline"
	"github.com/copycat-replication/copycat/raftgroup"
	"github.com/copycat-replication/copycat/raftgroup/api"
	"github.com/copycat-replication/copycat/wal"
)

// ErrRefused says that a group is not to be rebuilt like this; the text says why.
var ErrRefused = errors.New("not recovered")

// RecordFile is the file in a data directory to which each rebuilding done on it
// is added, as a line of JSON.
const RecordFile = "recoveries.jsonl"

// Survivor is what one directory holds of a group.
type Survivor struct {
	Dir    string `json:"dir"`
	NodeID string `json:"node_id"`
	Group  Group  `json:"group"`
	Unfit  string `json:"unfit,omitempty"` // why the group cannot be rebuilt from it
	unfit  error  // Unfit is its text
}

// Case is a group whose quorum may be lost, as its survivors have it: the first
// is the one to rebuild from.
type Case struct {
	Structure string     `json:"structure"`
	Catalog   bool       `json:"catalog,omitempty"`
	Survivors []Survivor `json:"survivors"`
	Voters    []Member   `json:"voters"`            // as the first survivor knows them
	Missing   []Member   `json:"missing,omitempty"` // those of them that no survivor is
	Ended     string     `json:"ended,omitempty"`   // who says that the structure was deleted
	Later     string     `json:"later,omitempty"`   // who says that it has a later life than the first survivor's
	Running   []string   `json:"running,omitempty"` // nodes that have said that they have a replica of this life
	Answers   bool       `json:"answers,omitempty"` // it is the catalog, and has answered: it has its quorum

	facts  []Fact
	unread string // another directory, of which nobody can tell how much of the group's log it had
	beyond uint32 // the greatest recovery number of this birth that is known of
}

// Overrule is what an operator says although it is refused else.
type Overrule struct {
	Lesser  bool // another directory has more of the log, or there is a quorum after all, or a later life
	Deleted bool // the catalog says that the structure was deleted
}

// Cases reads what the directories hold, and pairs it up: one case for each
// group of which the first directory has a replica that was started; if
// superseded is set, of those too that were set aside for a later life.
func Cases(dirs []string, superseded bool) ([]Case, []Report, error) {
	reports := make([]Report, 0, len(dirs))
	for _, dir := range dirs {
		r, err := Inspect(dir, true) // what is rebuilt may be the only copy: it has to be whole
		if err != nil {
			return nil, nil, fmt.Errorf("%s: %w", dir, err)
		}
		if r.Identity == nil {
			return nil, nil, fmt.Errorf("%s: %w: no identity: %s", dir, ErrRefused, strings.Join(r.Damage, "; "))
		}
		if !r.hasLog { // it may have more than all others
			return nil, nil, fmt.Errorf("%s: %w: %s. If it is a copy, let that end; if its log is lost, leave it out", dir, ErrRefused, strings.Join(r.Damage, "; "))
		}
		if len(reports) > 0 && r.Identity.ClusterID != reports[0].Identity.ClusterID {
			return nil, nil, fmt.Errorf("%w: %s is of another cluster than %s: pass only directories that survived", ErrRefused, dir, dirs[0])
		}
		reports = append(reports, r)
	}
	usable := func(g Group) bool {
		return g.Phase == raftgroup.PhaseStarted || (superseded && isShelved(g.Phase))
	}
	var out []Case
	for _, g := range reports[0].Groups {
		if !usable(g) {
			continue
		}
		c := Case{Structure: g.Structure, Catalog: g.Catalog}
		c.beyond = timeline.Floor(g.key.Incarnation, timeline.History(reports[0].Identity.Timelines).Last())
		for i, r := range reports {
			for _, other := range r.Groups {
				if other.key.Structure == g.key.Structure && (i > 0 || other.Local == g.Local) && usable(other) {
					why := unfit(other, r.Groups)
					c.Survivors = append(c.Survivors, Survivor{Dir: dirs[i], NodeID: r.Identity.NodeID, Group: other, Unfit: nodestatus.Text(why), unfit: why})
				}
			}
		}
		c.findMissing()
		c.findUnread(reports[1:])
		c.findLives(reports)
		if !c.Catalog {
			c.facts = known(reports, g.key.Structure)
		}
		c.judge()
		out = append(out, c)
	}
	return out, reports, nil
}

// Elsewhere is a directory with replicas of structures that the first one of
// several has none of: they are to be looked at from there.
type Elsewhere struct {
	Dir    string
	Groups int
}

// isAlone reports whether a replica is known to be its group's only member, as after a
// rebuilding: nothing has to be done for it.
func (g *Group) isAlone() bool {
	return g.Incomplete == "" && len(g.Members) == 1 && g.Members[0].Replica == g.Replica
}

// IsRecovered reports whether a replica was recovered, and has gained no other member since.
func (g *Group) IsRecovered() bool { return g.key.Incarnation.Recovery != 0 && g.isAlone() }

// NotIn lists the other directories that have replicas in use of structures of
// which the first one has none, and which may have to be rebuilt.
func NotIn(reports []Report) []Elsewhere {
	seen := make(map[string]bool)
	for _, g := range reports[0].Groups {
		if g.Phase == raftgroup.PhaseStarted {
			seen[g.Structure] = true
		}
	}
	var out []Elsewhere
	for _, r := range reports[1:] {
		e := Elsewhere{Dir: r.Dir}
		for _, g := range r.Groups {
			if g.Phase == raftgroup.PhaseStarted && !g.Deleted && !seen[g.Structure] && !g.isAlone() {
				seen[g.Structure] = true
				e.Groups++
			}
		}
		if e.Groups > 0 {
			out = append(out, e)
		}
	}
	return out
}

// unfit says why a group cannot be rebuilt from a replica, that is one of several
// in its directory.
func unfit(g Group, beside []Group) error {
	if isShelved(g.Phase) {
		for _, o := range beside {
			if o.Structure == g.Structure && o.Local != g.Local && o.Phase == raftgroup.PhaseStarted && o.SetAside == "" {
				return fmt.Errorf("%s, and its node has replica %d of %s in use", g.Phase, o.Replica, o.Incarnation)
			}
			if o.Structure == g.Structure && o.Phase == raftgroup.PhaseSuperseded && g.key.Incarnation.Less(o.key.Incarnation) {
				return fmt.Errorf("superseded, and so is replica %d of %s beside it, which is later", o.Replica, o.Incarnation)
			}
		}
	}
	for _, o := range beside {
		if o.key == g.key && o.Phase == g.Phase && cmp.Or(compareLogs(&o, &g), cmp.Compare(o.Replica, g.Replica)) > 0 && unfit(o, nil) == nil {
			return fmt.Errorf("replica %d beside it has as much of the log, or more", o.Replica)
		}
		if o.key.Structure == g.key.Structure && g.key.Incarnation.Less(o.key.Incarnation) && o.Phase == raftgroup.PhaseStarted && unfit(o, nil) == nil {
			return fmt.Errorf("replica %d beside it is of %s, which is later", o.Replica, o.Incarnation)
		}
	}
	switch {
	case g.SetAside != "":
		return errors.New("quarantined: " + g.SetAside)
	case g.Deleted:
		return errors.New("the structure was deleted")
	case g.Last == 0:
		return errNoLog
	case g.Incomplete != "" && g.readErr != errCold:
		return cmp.Or(g.readErr, errors.New(g.Incomplete))
	}
	return nil
}

func (c *Case) findMissing() {
	first := &c.Survivors[0].Group
	c.Voters = members(api.GroupStatus{Voters: first.view.Voters, Outgoing: first.view.Outgoing})
	for _, m := range c.Voters {
		if !c.holds(first, id.Replica(m.Replica)) {
			c.Missing = append(c.Missing, m)
		}
	}
}

// findUnread looks for a directory whose replica is set aside, or, being a member's, has a damaged log and
// none: where a log ended that has lost its end, nothing tells.
func (c *Case) findUnread(others []Report) {
	first := &c.Survivors[0].Group
	for _, r := range others {
		found, whole := false, false
		for _, s := range c.Survivors[1:] {
			if s.Dir == r.Dir && !s.Group.key.Incarnation.Less(first.key.Incarnation) {
				found, whole = true, whole || s.Group.SetAside == ""
			}
		}
		isMember := slices.ContainsFunc(slices.Concat(first.Members, c.Voters), func(m Member) bool { return m.NodeID == r.Identity.NodeID })
		// Not all members are known to a log that is not read to its end; nor those that came after it, of which
		// one that has lost its end, and so all that it has, may have been one.
		lostAll := !slices.ContainsFunc(r.Groups, func(g Group) bool { return g.SetAside == "" })
		if !whole && (found || r.hasGaps && (isMember || first.Incomplete != "" || lostAll)) {
			c.unread = r.Dir
		}
	}
}

// HasQuorum reports whether the survivors, and the nodes that run, are a majority
// of the voters, as the one that has most of the log knows them: then they are to be started,
// and nothing has to be rebuilt. Those that were set aside are not used, however many they
// are; and if one is of a later life than the first, it is another group that would live.
// A log that is not read to its end may tell of no voter but the founder, where there are more: that
// is believed only beside nodes that run, from which a group could be taken away. So is an only voter with
// learners: if its directory is an old copy, it would lead a term again of which they have other entries.
func (c *Case) HasQuorum() bool {
	first := &c.Survivors[0].Group
	newest := first
	if better := c.Better(); better != nil {
		newest = &better.Group
	}
	if isShelved(newest.Phase) || newest.key.Incarnation != first.key.Incarnation {
		return false
	}
	if len(newest.view.Voters) == 1 && len(c.Running) == 0 && (newest.Incomplete != "" || len(newest.Members) > 1) {
		return false
	}
	return majority.Joint(newest.view.Voters, newest.view.Outgoing, func(r id.Replica, n id.Node) bool {
		return c.holds(newest, r) || slices.Contains(c.Running, n.String())
	})
}

// holds reports whether a survivor is the replica r of the group that g is of.
func (c *Case) holds(g *Group, r id.Replica) bool {
	return slices.ContainsFunc(c.Survivors, func(s Survivor) bool {
		return s.Group.self == r && s.Group.key.Incarnation == g.key.Incarnation && s.Unfit == "" && s.Group.Phase == g.Phase
	})
}

// Better is the survivor that has more of the log than the first one, if there is one; or as much, and is
// the only voter: left as it is, that would go on committing beside the group that is rebuilt.
func (c *Case) Better() *Survivor {
	best := &c.Survivors[0]
	for i := range c.Survivors[1:] {
		s := &c.Survivors[i+1]
		if s.Unfit == "" && (best.Unfit != "" || s.ahead(best) || s.Group.isOnlyVoterBeside(&best.Group) && !best.ahead(s) && !best.Group.isOnlyVoter()) {
			best = s
		}
	}
	if best == &c.Survivors[0] {
		return nil
	}
	return best
}

// ahead is raft's rule of whose log is newer; a later life is, in any case.
func (s *Survivor) ahead(o *Survivor) bool {
	a, b := &s.Group, &o.Group
	if a.key.Incarnation != b.key.Incarnation {
		return b.key.Incarnation.Less(a.key.Incarnation)
	}
	return compareLogs(a, b) > 0
}

func compareLogs(a, b *Group) int {
	return cmp.Or(cmp.Compare(a.LastTerm, b.LastTerm), cmp.Compare(a.Last, b.Last))
}

// isOnlyVoter reports whether a replica needs no other one to commit.
func (g *Group) isOnlyVoter() bool {
	return g.Incomplete == "" && g.hasOnlyVoter(g.self)
}

// isOnlyVoterBeside is isOnlyVoter, or another replica says so: a log that is not read to
// its end cannot tell by itself.
func (g *Group) isOnlyVoterBeside(o *Group) bool {
	return g.isOnlyVoter() || g.Incomplete != "" && g.key == o.key && g.self != o.self && o.hasOnlyVoter(g.self)
}

// hasOnlyVoter reports whether r is the only voter, as far as the log was read.
func (g *Group) hasOnlyVoter(r id.Replica) bool {
	_, votes := g.view.Voters[r]
	return votes && len(g.view.Voters) == 1 && len(g.view.Outgoing) == 0
}

// Check says why the group should not be rebuilt from the first survivor,
// although an operator overrules some of it.
func (c *Case) Check(o Overrule) error {
	better := c.Better()
	if o.Lesser {
		better = nil
	}
	switch {
	case c.Ended != "" && !o.Deleted:
		return fmt.Errorf("%w: %s; a recovered copy would be deleted again as soon as it reaches the catalog (-deleted overrules this)", ErrRefused, c.Ended)
	case better != nil && better.Group.isAlone():
		return fmt.Errorf("%w: %s has it as %s, which needs no other node: start that one (-force overrules this)", ErrRefused, better.Dir, better.Group.Incarnation)
	case better != nil && !c.HasQuorum() && better.Group.isOnlyVoterBeside(&c.Survivors[0].Group):
		return fmt.Errorf("%w: %s has its only voter, as far as the logs tell: start that node, or, if that is an old copy or gets no quorum, recover from there", ErrRefused, better.Dir)
	case c.Survivors[0].unfit == errColdMissing && (better == nil || c.Survivors[0].ahead(better)):
		return fmt.Errorf("%w: %s: %s: %s", ErrRefused, c.Survivors[0].Dir, errColdMissing, coldAdvice)
	case better != nil && !c.HasQuorum() && c.Survivors[0].Unfit != "":
		return fmt.Errorf("%w: %s: %s: recover from %s", ErrRefused, c.Survivors[0].Dir, c.Survivors[0].Unfit, better.Dir)
	case better != nil && !c.HasQuorum(): // with a quorum it does not matter who has more: raft sorts that out
		return fmt.Errorf("%w: %s has more of the log (index %d of term %d): recover from that one", ErrRefused, better.Dir, better.Group.Last, better.Group.LastTerm)
	case c.Survivors[0].unfit == errNoLog:
		return fmt.Errorf("%w: %s: %s: if no other node has a replica, run copycat forget on another node while this one is stopped", ErrRefused, c.Survivors[0].Dir, errNoLog)
	case c.Survivors[0].Unfit != "":
		return fmt.Errorf("%w: %s: %s", ErrRefused, c.Survivors[0].Dir, c.Survivors[0].Unfit)
	case c.Later != "" && !o.Lesser:
		return fmt.Errorf("%w: %s: if that is left anywhere, recover from there; if it is permanently lost, use -force", ErrRefused, c.Later)
	case c.Answers && !o.Lesser:
		return fmt.Errorf("%w: the catalog of the cluster that was asked has its quorum: there is nothing to recover (-force overrules this)", ErrRefused)
	case c.Survivors[0].Group.isOnlyVoter() && len(c.Running) > 0 && c.Moved() == "" && !o.Lesser:
		return fmt.Errorf("%w: %s has its only voter: start that node, and nothing is lost. But not on an old copy: then recover it from its replica on %s (-force overrules this)", ErrRefused, c.Survivors[0].Dir, strings.Join(c.Running, ", "))
	case c.HasQuorum() && len(c.Running) > 0 && !o.Lesser:
		return fmt.Errorf("%w: with what is on %s there is a majority of the voters: start the nodes of these directories, and nothing is lost (if replicas there have stopped, as their status says, and do not start again either, -force overrules this)", ErrRefused, strings.Join(c.Running, ", "))
	case c.Moved() != "" && !o.Lesser:
		return fmt.Errorf("%w: node %s has a replica that came after %s was written, so the group has moved, and its log is the newer one: if it has lost its quorum, recover it from there (-force overrules this)", ErrRefused, c.Moved(), c.Survivors[0].Dir)
	case c.HasQuorum() && c.Survivors[0].Group.IsRecovered() && !o.Lesser:
		return fmt.Errorf("%w: it is recovered already: start the node", ErrRefused)
	case c.HasQuorum() && !o.Lesser:
		return fmt.Errorf("%w: these directories are a majority of the voters: start their nodes, and nothing is lost", ErrRefused)
	}
	if o.Lesser {
		return nil
	}
	return c.checkUnfit()
}

const (
	copyAdvice = "if it is a copy, make it again"
	coldAdvice = copyAdvice + "; else start its node beside the others that are left, since it gets from them what they have"
)

// checkUnfit says why a directory that cannot be used stands against a rebuilding from the first one.
func (c *Case) checkUnfit() error {
	if i := slices.IndexFunc(c.Survivors, c.hadMore); i >= 0 {
		s, advice := c.Survivors[i], copyAdvice
		if s.unfit == errColdMissing {
			advice = coldAdvice
		}
		return fmt.Errorf("%w: %s had more of the log, and cannot be used (%s): %s (-force overrules this)", ErrRefused, s.Dir, s.Unfit, advice)
	}
	if c.unread != "" {
		return fmt.Errorf("%w: %s is corrupt, and may have had more of the log: %s (-force overrules this: for this structure alone, and with all directories)", ErrRefused, c.unread, copyAdvice)
	}
	return nil
}

// hadMore reports whether a survivor that is unfit shows that the first one lacks something.
func (c *Case) hadMore(s Survivor) bool {
	first := &c.Survivors[0]
	return s.Unfit != "" && !s.Group.Deleted && (s.ahead(first) || s.Group.key == first.Group.key && s.Group.Commit > first.Group.Last)
}

// Record is the durable record of a rebuilding, beside the one in the log itself.
type Record struct {
	At     time.Time `json:"at"`
	Group  string    `json:"group"` // before
	From   string    `json:"from"`
	To     string    `json:"to"`
	NodeID string    `json:"node_id"`
	Index  uint64    `json:"index"` // of the entry that tells of it
	Reason string    `json:"reason"`
	Case   Case      `json:"case"`
}

// Rebuild rebuilds groups from what a stopped node's directory holds of them: each by
// one frame in its log, after which the group's only member is this replica, in
// a new incarnation. It takes the directory's lock (vfs.ErrLocked if a node runs
// on it) and does not check whether it is wise: Case.Check does. Each is recorded
// in RecordFile before done hears of it. One that is refused is left as it is: the error is ErrRefused
// only if nothing else has failed. Any other error ends it, and what was rebuilt before that stays so.
func Rebuild(dir string, cases []Case, reason string, now time.Time, done func(Record)) (err error) {
	node, err := openStopped(dir, RecordFile)
	if err != nil {
		return err
	}
	var refused []error
	defer func() {
		if err = errors.Join(err, node.close()); err == nil {
			err = errors.Join(refused...)
		} else if len(refused) > 0 {
			err = fmt.Errorf("%w\n%v", err, errors.Join(refused...))
		}
	}()
	for _, c := range cases {
		r, err := rebuildOne(node.log, c, reason, now)
		if errors.Is(err, ErrRefused) {
			refused = append(refused, fmt.Errorf("structure %s: %w", c.Structure, err))
			continue
		}
		if err != nil {
			return fmt.Errorf("structure %s: %w", c.Structure, err)
		}
		if err := errors.Join(node.tell(r), node.markRecovered()); err != nil {
			return fmt.Errorf("structure %s was recovered as %s, and %s does not record it: %w", c.Structure, r.To, RecordFile, err)
		}
		done(r)
	}
	return node.sync()
}

func rebuildOne(l *wal.Log, c Case, reason string, now time.Time) (Record, error) {
	chosen := &c.Survivors[0]
	st, err := l.State(chosen.Group.Local)
	if err != nil {
		return Record{}, err
	}
	if st.LastIndex != chosen.Group.Last || st.HardState.GetTerm() != chosen.Group.Term {
		return Record{}, fmt.Errorf("%w: the log has changed since it was looked at: index %d of term %d", ErrRefused, st.LastIndex, st.HardState.GetTerm())
	}
	term, err := l.Term(st.Group, st.LastIndex)
	if err != nil {
		return Record{}, err
	}
	if chosen.Group.readErr == errCold {
		if err := readRest(l, st.Group, chosen.Group.MembersAsOf+1, st.LastIndex); err != nil {
			return Record{}, fmt.Errorf("%w: its old entries cannot be read, so recover it from another replica, with -force if that has less: %w", ErrRefused, err)
		}
	}
	node, err := id.ParseNode(chosen.NodeID)
	if err != nil {
		return Record{}, err
	}
	var commit []byte
	if c.Catalog {
		if commit, err = catalog.RecoveryCommand(chosen.Group.catalogIndex, now); err != nil {
			return Record{}, err
		}
	}
	u, r, err := raftgroup.PlanRebuild(st, term, raftgroup.RebuildOrder{Node: node, Commit: commit, At: now, Reason: reason, Beyond: c.beyond, Superseded: isShelved(chosen.Group.Phase)}, rand.Reader)
	if err != nil {
		return Record{}, err
	}
	written := make(chan error, 1)
	l.Submit([]wal.Update{u}, func(err error) { written <- err })
	if err := <-written; err != nil {
		return Record{}, err
	}
	return Record{
		At: now.UTC(), Group: c.Structure, From: r.From.String(), To: r.To.String(), NodeID: chosen.NodeID,
		Index: st.LastIndex + 1, Reason: reason, Case: c,
	}, nil
}

// readRest reads the entries that Inspect could not, since some are in the cold store. What a rebuilt
// replica lacks, nobody gives to it.
func readRest(l *wal.Log, group, first, last uint64) error {
	const step = 4 << 20 // bytes
	for first <= last {
		entries, err := l.Entries(group, first, last+1, step)
		if err != nil {
			return err
		}
		first += uint64(len(entries))
	}
	return nil
}
