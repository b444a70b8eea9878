package catalog

import (
	"cmp"
	"context"
	"crypto/sha256"
	"maps"
	"slices"
	"sync"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/raftgroup"
)

// Deferral lets a structure start with three voters while only two nodes answer.
// See "Deferred voters" in the package comment.
type Deferral interface {
	// Voters lists, best first, the nodes that may get a deferred voter, including those that are down.
	Voters(raftgroup.Options) []id.Node
	// Claim durably records that this node creates its deferred voters of these
	// Incarnation.Birth numbers. It returns those that it has never returned before, in any process.
	Claim(births []uint64) ([]uint64, error)
}

const (
	// deferredReplica is the first member that can be deferred.
	deferredReplica id.Replica = 3
	// maxUnhosted bounds the groups that wait for the next sweep. Raft repeats what is dropped.
	maxUnhosted = 256
)

// deferredMembers returns three first members if exactly two nodes answer and a third is known, else nil.
func (b *birth) deferredMembers(nodes []id.Node) map[id.Replica]id.Node {
	if b.s.cfg.Deferral == nil || b.options.WithDefaults().Voters < 3 || len(nodes) != 2 {
		return nil
	}
	for _, third := range b.s.cfg.Deferral.Voters(b.options) {
		if !slices.Contains(nodes, third) {
			return map[id.Replica]id.Node{1: nodes[0], 2: nodes[1], deferredReplica: third}
		}
	}
	return nil
}

// seal returns the token of a genesis with its second half replaced by a hash of everything else.
// A sealed token marks a creation with a deferred voter. It also proves that a record still has the
// initial options, which every replica must start from.
func seal(g raftgroup.Genesis) (raftgroup.Token, error) {
	half := g.Token[len(g.Token)/2:]
	clear(half)
	g.Options, g.Succession = g.Options.WithDefaults(), nil // older builds do not hash it
	data, err := encodeGenesis(g).Marshal()
	sum := sha256.Sum256(data)
	copy(half, sum[:])
	return g.Token, err
}

func isSealed(g raftgroup.Genesis) bool {
	token, err := seal(g)
	return err == nil && token == g.Token
}

// preparedMembers are the first members that the creator prepares and starts: all but a deferred one.
func preparedMembers(g raftgroup.Genesis) map[id.Replica]id.Node {
	members := maps.Clone(g.Members)
	if isSealed(g) {
		delete(members, deferredReplica)
	}
	return members
}

func (r Record) genesis() raftgroup.Genesis {
	return raftgroup.Genesis{
		Group: id.Group{Structure: r.Structure}, Members: r.Members, Options: r.Options, Token: r.Token,
		Succession: r.succession(r.Incarnation.Birth),
	}
}

// defersTo reports whether a node has a deferred voter that is still a member, as far as the record says.
func (r Record) defersTo(node id.Node) bool {
	return r.Members[deferredReplica] == node && (r.Hint == nil || r.Hint[deferredReplica] == node) && isSealed(r.genesis())
}

// unhostedGroups are groups that have addressed a replica which this node does not have.
type unhostedGroups struct {
	mu     sync.Mutex
	groups map[id.Group]bool
}

func (u *unhostedGroups) add(g id.Group) {
	u.mu.Lock()
	defer u.mu.Unlock()
	if u.groups == nil {
		u.groups = make(map[id.Group]bool)
	}
	if len(u.groups) < maxUnhosted {
		u.groups[g] = true
	}
}

// take empties the set and returns its groups, oldest first.
func (u *unhostedGroups) take() []id.Group {
	u.mu.Lock()
	groups := u.groups
	u.groups = nil
	u.mu.Unlock()
	return slices.SortedFunc(maps.Keys(groups), func(a, b id.Group) int { return cmp.Compare(a.Incarnation.Birth, b.Incarnation.Birth) })
}

// Unhosted notes that a message arrived for a group without a replica here, so that the next
// sweep checks for a deferred voter. It does not block; see raftgroup.Config.Unhosted.
func (s *Service) Unhosted(g id.Group) {
	if s.cfg.Deferral != nil && g.Structure != ID && g.Incarnation.Recovery == 0 {
		s.sweeper.unhosted.add(g)
	}
}

// startDeferred creates this node's deferred voters of the groups that have addressed them. If that fails
// after the claim, the group's leader replaces the voter like any other missing replica.
func (sw *sweeper) startDeferred() {
	records := sw.findDeferred(sw.unhosted.take())
	if len(records) == 0 {
		return
	}
	claimed, err := sw.cfg.Deferral.Claim(slices.Sorted(maps.Keys(records)))
	if err != nil {
		sw.log.Warn("deferred voters not created", "structures", len(records), "error", err)
		return
	}
	ctx, cancel := sw.tasks.Within(sw.ctx, sw.cfg.CallTimeout)
	defer cancel()
	sw.atOnce(len(claimed), func(i int) { sw.startClaimed(ctx, records[claimed[i]]) })
}

// findDeferred returns, by birth, the records of those groups that wait for a deferred voter here.
func (sw *sweeper) findDeferred(groups []id.Group) map[uint64]Record {
	if len(groups) == 0 {
		return nil
	}
	quarantined := sw.cfg.Engine.SetAside()
	groups = slices.DeleteFunc(groups, func(g id.Group) bool { return sw.cfg.Engine.Holds(g.Structure) || slices.Contains(quarantined, g) })
	ctx, cancel := sw.tasks.Within(sw.ctx, sw.cfg.CallTimeout)
	defer cancel()
	records := make([]Record, len(groups))
	sw.atOnce(len(groups), func(i int) {
		records[i], _, _ = sw.client.lookup(ctx, groups[i].Structure) // on failure, the group's next message retries
	})
	found := make(map[uint64]Record)
	for i, rec := range records {
		if rec.Group() == groups[i] && rec.defersTo(sw.cfg.Node) {
			found[rec.Incarnation.Birth] = rec
		}
	}
	return found
}

func (sw *sweeper) startClaimed(ctx context.Context, rec Record) {
	sw.log.Info("starting a deferred voter", "structure", rec.Structure.String())
	err := sw.creator.prepareWithin(ctx, rec.genesis())
	if err == nil {
		err = sw.cfg.Engine.StartPrepared(ctx, rec.Token, rec.Incarnation)
	}
	if err != nil {
		sw.log.Warn("deferred voter not started", "structure", rec.Structure.String(), "error", err)
	}
}
