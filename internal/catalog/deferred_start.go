package catalog

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/catalog/catalogpb"
	"github.com/copycat-replication/copycat/raftgroup/api"
)

const (
	// maxChecks bounds the groups that wait for the next round. Raft repeats what is dropped.
	maxChecks = 256
	// roundsPerPatience bounds the rate of rounds, and thus of the writes of claims.
	roundsPerPatience = 100
)

// errUndecided says that no node could tell whether a group has a deferred voter here.
var errUndecided = errors.New("neither the catalog nor a member has the group's genesis")

// deferredVoters creates this node's deferred voters. One task does that in rounds, so that no caller is told that
// there is none while it is claimed and not yet created.
type deferredVoters struct {
	*env
	follower *follower
	client   *client
	creator  *creator

	mu      sync.Mutex
	queued  map[id.Group]*voterCheck
	working bool
}

// voterCheck is a request to create a group's deferred voter, if this node has one.
type voterCheck struct {
	genesis api.Genesis // only its Group, until it is known
	err     error       // set before done is closed
	done    chan struct{}
}

// Unhosted notes that a message arrived for a group without a replica here, which may
// be meant for a deferred voter. It does not block; see raftgroup.Config.Unhosted.
func (s *Service) Unhosted(g id.Group) { s.deferred.enqueue(api.Genesis{Group: g}) }

// StartDeferred implements raftgroup.Config.StartDeferred.
func (s *Service) StartDeferred(ctx context.Context, genesis api.Genesis) error {
	check := s.deferred.enqueue(genesis)
	if err := s.tasks.Await(ctx, check.done); err != nil {
		return err
	}
	return check.err
}

func (d *deferredVoters) enqueue(genesis api.Genesis) *voterCheck {
	g, known := genesis.Group, genesis.Members != nil
	if d.cfg.Deferral == nil || g.Structure == ID || g.Incarnation.Recovery != 0 || known && !defersTo(genesis, d.cfg.Node) {
		return endedCheck(nil)
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	if !d.working {
		d.working = d.spawn(d.work)
	}
	check := d.queued[g]
	switch {
	case !d.working:
		return endedCheck(ErrClosed)
	case check == nil && len(d.queued) >= maxChecks && !known: // joins are bounded by the host
		return endedCheck(ErrBusy)
	case check == nil:
		check = &voterCheck{genesis: genesis, done: make(chan struct{})}
		d.queued[g] = check
	case known:
		check.genesis = genesis
	}
	return check
}

func endedCheck(err error) *voterCheck {
	check := &voterCheck{err: err, done: make(chan struct{})}
	close(check.done)
	return check
}

func (d *deferredVoters) work() {
	for checks := d.take(); len(checks) > 0; checks = d.take() {
		d.round(checks)
		for _, check := range checks {
			close(check.done)
		}
		d.pause(d.ctx, d.cfg.Patience/roundsPerPatience)
	}
}

// take empties the queue and returns its checks, oldest group first. If there are none, the task has to end.
func (d *deferredVoters) take() []*voterCheck {
	d.mu.Lock()
	defer d.mu.Unlock()
	checks := slices.SortedFunc(maps.Values(d.queued), func(a, b *voterCheck) int { return cmp.Compare(a.birth(), b.birth()) })
	clear(d.queued)
	d.working = len(checks) > 0
	return checks
}

func (c *voterCheck) birth() uint64 { return c.genesis.Group.Incarnation.Birth }

// round claims and creates the deferred voters among checks. If that fails, the group's leader replaces the voter
// like any other missing replica.
func (d *deferredVoters) round(checks []*voterCheck) {
	quarantined := d.cfg.Engine.SetAside()
	checks = slices.DeleteFunc(slices.Clone(checks), func(c *voterCheck) bool {
		return d.hosts(c.genesis.Group) || slices.Contains(quarantined, c.genesis.Group)
	})
	d.atOnce(len(checks), func(i int) {
		if c := checks[i]; c.genesis.Members == nil {
			c.genesis, c.err = d.findGenesis(c.genesis.Group)
		}
	})
	due := make(map[uint64]api.Genesis)
	for _, c := range checks {
		if defersTo(c.genesis, d.cfg.Node) {
			due[c.birth()] = c.genesis
		}
	}
	if len(due) == 0 {
		return
	}
	claimed, err := d.cfg.Deferral.Claim(slices.Sorted(maps.Keys(due)))
	if err != nil {
		d.log.Warn("deferred voters not created", "structures", len(due), "error", err)
		return
	}
	d.atOnce(len(claimed), func(i int) { d.startClaimed(due[claimed[i]]) })
}

// hosts reports whether this node has a replica of a group. One of a deleted incarnation may linger, and does not count.
func (d *deferredVoters) hosts(g id.Group) bool {
	_, here := d.cfg.Engine.Genesis(g)
	return here
}

// findGenesis returns a group's genesis, or zero if the group has no deferred voter here. The catalog's record
// usually settles that. The members are asked if it is missing, or if the options have changed since the creation.
func (d *deferredVoters) findGenesis(g id.Group) (api.Genesis, error) {
	rec, index, _ := d.follower.localRecord(g.Structure) // zero without a replica of the catalog
	if genesis, settled := rec.deferredGenesis(g, index, d.cfg.Node); settled {
		return genesis, nil
	}
	ctx, cancel := d.tasks.Within(d.ctx, d.cfg.CallTimeout)
	defer cancel()
	// The last attempt is a lookup in the catalog. The first that succeeds ends the others.
	holders := d.cfg.Directory.Holders(g.Structure)
	if timeline, _ := d.timeline(); Predates(g.Incarnation, timeline) {
		holders = nil // a member may be in the abandoned history
	}
	found := make([]*api.Genesis, len(holders)+1)
	recorded := index >= g.Incarnation.Birth
	d.atOnce(len(found), func(i int) {
		var genesis api.Genesis
		var settled bool
		if i < len(holders) {
			genesis, settled = d.askGenesis(ctx, holders[i], g)
		} else if rec, index, err := d.client.lookup(ctx, g.Structure); err == nil {
			genesis, settled = rec.deferredGenesis(g, index, d.cfg.Node)
			recorded = index >= g.Incarnation.Birth
		}
		if settled {
			found[i] = &genesis
			cancel()
		}
	})
	for _, genesis := range found {
		if genesis != nil {
			return *genesis, nil
		}
	}
	if recorded { // no member has told, so the leader has to replace the voter
		return api.Genesis{}, nil
	}
	return api.Genesis{}, errUndecided
}

func (d *deferredVoters) askGenesis(ctx context.Context, node id.Node, g id.Group) (_ api.Genesis, ok bool) {
	var answer catalogpb.PrepareRequest
	err := d.call(ctx, node, methodGenesis, &catalogpb.StartRequest{Structure: g.Structure[:], Birth: g.Incarnation.Birth}, &answer)
	if err != nil {
		return api.Genesis{}, false
	}
	genesis, err := decodeGenesis(answer.Genesis)
	genesis.Group = g
	return genesis, err == nil
}

// serveGenesis tells a deferred voter what the replica here has started from.
func (s *Service) serveGenesis(m *catalogpb.StartRequest) (protoMessage, error) {
	structure, err := decodeStructure(m.Structure)
	if err != nil {
		return nil, err
	}
	if genesis, here := s.cfg.Engine.Genesis(id.Group{Structure: structure, Incarnation: id.Incarnation{Birth: m.Birth}}); here {
		return &catalogpb.PrepareRequest{Genesis: encodeGenesis(genesis)}, nil
	}
	return nil, fmt.Errorf("structure %s: %w", structure, api.ErrUnknownGroup)
}

func (d *deferredVoters) startClaimed(genesis api.Genesis) {
	ctx, cancel := d.tasks.Within(d.ctx, d.cfg.CallTimeout)
	defer cancel()
	g := genesis.Group
	genesis.Group.Incarnation = id.Incarnation{}
	d.log.Info("starting a deferred voter", "structure", g.Structure.String())
	err := d.creator.prepareWithin(ctx, genesis)
	if err == nil {
		err = d.cfg.Engine.StartPrepared(ctx, genesis.Token, g.Incarnation)
	}
	if err != nil {
		d.log.Warn("deferred voter not started", "structure", g.Structure.String(), "error", err)
	}
}
