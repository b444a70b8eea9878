package copycat

import (
	"fmt"
	"slices"
	"time"

	"github.com/copycat-replication/copycat/internal/node/cluster/peers"
	engine "github.com/copycat-replication/copycat/raftgroup/api"
)

// AllocationOption is an option of a data structure: for AllocateNewDataStructure
// and CreateDataStructure, and for AlterDataStructure later. One that makes no
// sense is ErrInvalidOptions there. It may be used any number of times.
type AllocationOption func(*allocation) error

// allocation collects options.
type allocation struct {
	change      engine.OptionsChange
	dataCenters int // WithDataCenterReplicas; 0: not given
}

// maxDataCenters bounds the voters of a group: each commit waits for a majority of them.
const maxDataCenters = 9

// WithDataCenterReplicas asks for a voter in each of n data centers, 1 to 9. A
// group has an odd number of voters, so an even n gives one of them a second one.
// It sets the number of voters too (to n or n+1), also in AlterDataStructure,
// unless WithVoters is given beside it.
// With voters in only two data centers, losing the one that has the majority
// stops writes. While there are nodes in fewer than n, Waits in the leader's status says so.
func WithDataCenterReplicas(n int) AllocationOption {
	return func(a *allocation) error {
		if n < 1 || n > maxDataCenters {
			return invalidOption("WithDataCenterReplicas(%d): must be 1 to %d", n, maxDataCenters)
		}
		a.dataCenters = n
		a.set(engine.OptionDataCenters, func(o *engine.Options) { o.DataCenters = uint32(n) })
		return nil
	}
}

// WithVoters asks for n voters: an odd number up to nine. n voters survive the
// loss of (n-1)/2 of them, and each commit waits for the fastest majority.
// Default 3. There are fewer as long as the cluster has too few nodes; if it has three
// and only one answers, creation waits (ErrNoNodes). Fewer than the data
// centers of WithDataCenterReplicas is ErrInvalidOptions: to lower both, give both.
func WithVoters(n int) AllocationOption {
	return func(a *allocation) error {
		if n < 1 || n > maxDataCenters || n%2 == 0 {
			return invalidOption("WithVoters(%d): must be odd, 1 to %d", n, maxDataCenters)
		}
		a.set(engine.OptionVoters, func(o *engine.Options) { o.Voters = uint32(n) })
		return nil
	}
}

// WithLearnersPerDataCenter asks for n replicas more in each data center, 0 to 16,
// which hold everything and have no vote: they make copies near, and do not slow
// commits. Default 0.
func WithLearnersPerDataCenter(n int) AllocationOption {
	return func(a *allocation) error {
		if n < 0 || n > maxLearners {
			return invalidOption("WithLearnersPerDataCenter(%d): must be 0 to %d", n, maxLearners)
		}
		a.set(engine.OptionLearnersPerDataCenter, func(o *engine.Options) { o.LearnersPerDataCenter = uint32(n) })
		return nil
	}
}

// maxLearners bounds the learners in one data center: each gets every change.
const maxLearners = 16

// WithPinnedDataCenters allows replicas in these data centers only, 32 at most.
// None: in all. A subscription elsewhere still gets a replica on its own node, which has
// no vote; a node that only creates the structure gets none. A voter that is elsewhere already stays, and gets
// all changes, until a node inside can take its place (see Waits in Status): with too few there, give WithVoters too.
func WithPinnedDataCenters(names ...string) AllocationOption {
	names = slices.Clone(names)
	return func(a *allocation) error {
		a.set(engine.OptionPinnedDataCenters, func(o *engine.Options) { o.PinnedDataCenters = names })
		return nil
	}
}

// WithPreferredDataCenter asks for the leader to be in a data center, if a
// voter there can lead. Of two data centers, that one also gets the majority of the voters.
// Empty: the cluster's primary data center ([SetPrimaryDataCenter]), or else anywhere.
func WithPreferredDataCenter(name string) AllocationOption {
	return func(a *allocation) error {
		a.set(engine.OptionPreferredDataCenter, func(o *engine.Options) { o.PreferredDataCenter = name })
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
		a.set(engine.OptionVoterDataCenters, func(o *engine.Options) { o.VoterDataCenters = names })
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
		if d < 0 || d > engine.MaxReadDelay {
			return invalidOption("WithReadDelay(%s): must be 0 to %s", d, engine.MaxReadDelay)
		}
		a.set(engine.OptionReadDelay, func(o *engine.Options) { o.ReadDelay = d })
		return nil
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

func invalidOption(format string, args ...any) error {
	return fmt.Errorf("%w: %w", ErrInvalidOptions, fmt.Errorf(format, args...))
}

func (a *allocation) set(option engine.Option, f func(*engine.Options)) {
	f(&a.change.Options)
	if !slices.Contains(a.change.Fields, option) {
		a.change.Fields = append(a.change.Fields, option)
	}
}

// collect makes one change of several options.
func collect(opts []AllocationOption) (engine.OptionsChange, error) {
	var a allocation
	for _, o := range opts {
		if o == nil {
			return a.change, invalidOption("an option is nil")
		}
		if err := o(&a); err != nil {
			return a.change, err
		}
	}
	if a.dataCenters > 0 && !slices.Contains(a.change.Fields, engine.OptionVoters) {
		a.set(engine.OptionVoters, func(o *engine.Options) { o.Voters = uint32(a.dataCenters | 1) }) // odd
	}
	return a.change, nil
}
