package copycat

import (
	"fmt"
	"slices"
	"time"

	"github.com/copycat-replication/copycat/internal/control/nodestatus"
	"github.com/copycat-replication/copycat/internal/node/cluster/peers"
	"github.com/copycat-replication/copycat/internal/structure/lifecycle"
	engine "github.com/copycat-replication/copycat/raftgroup/api"
)

// AllocationOption is an option of a data structure: for AllocateNewDataStructure
// and CreateDataStructure, and for AlterDataStructure later. One that makes no
// sense is ErrInvalidOptions there. It may be used any number of times.
type AllocationOption func(*allocation) error

// allocation collects options.
type allocation struct{ given nodestatus.Alteration }

// WithDataCenterReplicas asks for a voter in each of n data centers, 1 to 9. A
// group has an odd number of voters, so an even n gives one of them a second one.
// It sets the number of voters too (to n or n+1), also in AlterDataStructure,
// unless WithVoters is given beside it.
// With voters in only two data centers, losing the one that has the majority
// stops writes. While there are nodes in fewer than n, Waits in the leader's status says so.
func WithDataCenterReplicas(n int) AllocationOption {
	return func(a *allocation) error {
		a.given.DataCenters = &n
		return lifecycle.CheckOptions(a.given)
	}
}

// WithVoters asks for n voters: an odd number up to nine. n voters survive the
// loss of (n-1)/2 of them, and each commit waits for the fastest majority.
// Default 3. There are fewer as long as the cluster has too few nodes; if it has three
// and only one answers, creation waits (ErrNoNodes). Fewer than the data
// centers of WithDataCenterReplicas is ErrInvalidOptions: to lower both, give both.
func WithVoters(n int) AllocationOption {
	return func(a *allocation) error {
		a.given.Voters = &n
		return lifecycle.CheckOptions(a.given)
	}
}

// WithLearnersPerDataCenter asks for n replicas more in each data center, 0 to 16,
// which hold everything and have no vote: they make copies near, and do not slow
// commits. Default 0.
func WithLearnersPerDataCenter(n int) AllocationOption {
	return func(a *allocation) error {
		a.given.Learners = &n
		return lifecycle.CheckOptions(a.given)
	}
}

// WithPinnedDataCenters allows replicas in these data centers only, 32 at most.
// None: in all. A subscription elsewhere still gets a replica on its own node, which has
// no vote; a node that only creates the structure gets none. A voter that is elsewhere already stays, and gets
// all changes, until a node inside can take its place (see Waits in Status): with too few there, give WithVoters too.
func WithPinnedDataCenters(names ...string) AllocationOption {
	names = slices.Clone(names)
	return func(a *allocation) error {
		a.given.Pinned = &names
		return nil
	}
}

// WithPreferredDataCenter asks for the leader to be in a data center, if a
// voter there can lead. Of two data centers, that one also gets the majority of the voters.
// Empty: the cluster's primary data center ([SetPrimaryDataCenter]), or else anywhere.
func WithPreferredDataCenter(name string) AllocationOption {
	return func(a *allocation) error {
		a.given.Preferred = &name
		return nil
	}
}

// WithVoterDataCenters lists the data centers for the voters in the order of preference, 32 at most. None clears
// the list. A commit waits for the nearest majority of the voters, so list the writers' own data center first and
// then its neighbors, as NearestDataCenters does.
//
// The list only decides among placements that are equally well spread: no data center gets a second voter while
// another has none, and a majority stays on established nodes. Unlisted data centers follow the listed ones.
// ReplaceAfter after gossip has noticed the loss of a data center, the next takes its vote. The vote returns once
// the data center has been back for ReplaceAfter, or for five minutes if that is shorter.
// Pins still restrict, the preferred data center still gets a vote, and the leader still follows the callers.
// A changed list takes effect at once, except for a data center that has just returned.
// In a cluster of two data centers the list has no effect.
//
// A list raises the structure to feature level 4.
func WithVoterDataCenters(names ...string) AllocationOption {
	names = slices.Clone(names)
	return func(a *allocation) error {
		a.given.VoterDataCenters = &names
		return nil
	}
}

// WithReadDelay lets every subscriber serve linearizable reads from its own copy, without a round trip. In
// return each change becomes visible, and its Propose returns, d later. Choose about twice the longest round
// trip from a reader to the leader. A reader for which d is too short asks the leader as usual, and its node
// reports ConditionReadDelayTooShort. Zero, the default, turns it off, and the limit is 10 s.
//
// It needs no synchronized clocks, but each clock's rate must be right to within 1/12, and a clock must count
// the time for which its machine is frozen.
//
// A delay needs feature level 2.
func WithReadDelay(d time.Duration) AllocationOption {
	return func(a *allocation) error {
		a.given.ReadDelay = &d
		return lifecycle.CheckOptions(a.given)
	}
}

// Has reports whether a structure with these options already has all of opts, so that AlterDataStructure would change
// nothing. It is false if one of opts is invalid.
func (o Options) Has(opts ...AllocationOption) bool {
	change, err := collect(opts)
	have := engine.Options{
		Voters: uint32(o.Voters), DataCenters: uint32(o.DataCenters), LearnersPerDataCenter: uint32(o.LearnersPerDataCenter),
		PinnedDataCenters: o.PinnedDataCenters, PreferredDataCenter: o.PreferredDataCenter,
		ReadDelay: o.ReadDelay, VoterDataCenters: o.VoterDataCenters,
	}.WithDefaults()
	return err == nil && peers.SameOptions(have, change.Apply(have))
}

// collect makes one change of several options.
func collect(opts []AllocationOption) (engine.OptionsChange, error) {
	var a allocation
	for _, o := range opts {
		if o == nil {
			return engine.OptionsChange{}, fmt.Errorf("%w: an option is nil", ErrInvalidOptions)
		}
		if err := o(&a); err != nil {
			return engine.OptionsChange{}, err
		}
	}
	return lifecycle.OptionsChange(a.given), nil
}
