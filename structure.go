package copycat

import (
	"cmp"
	"context"
	"crypto/rand"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/catalog"
	"github.com/copycat-replication/copycat/internal/control/nodestatus"
	"github.com/copycat-replication/copycat/internal/node"
	"github.com/copycat-replication/copycat/internal/node/cluster/peers"
	"github.com/copycat-replication/copycat/internal/structure/lifecycle"
	engine "github.com/copycat-replication/copycat/raftgroup/api"
)

// ID names a data structure: a ULID, printed as 26 characters. It is an alias of [id.Structure], with the methods
// [id.Structure.String], [id.Structure.IsZero], [id.Structure.CompareTo], [id.Structure.MarshalText] and [id.Structure.UnmarshalText].
type ID = id.Structure

// ParseID reads the 26 characters of a data structure's ID, strictly: anything
// else is [ErrMalformedID]. Upper and lower case mean the same.
func ParseID(s string) (*ID, error) {
	structure, err := id.ParseStructure(s)
	if err != nil {
		return nil, err
	}
	return &structure, nil
}

// NamedID derives a structure's ID from a name, so that programs can agree on a structure without
// passing IDs around. Any string is a name, and names are compared byte by byte. The result is the
// same on every node and in every version of CopyCat. Nothing is created.
func NamedID(name string) *ID { return new(id.NamedStructure(name)) }

// RecordName makes the status page, the copycat command, logs and errors show name for the structure
// NamedID(name). Call it at each start, after creating or subscribing to the structure. It does not block:
// the node records the name in the background. Ready-made structures do this themselves.
//
// An empty name, or one of more than 4 KiB, is ErrInvalidOptions. Anyone who can read the status page sees the name.
func RecordName(cc CopyCat, name string) error {
	n, err := node.Of(cc)
	if err != nil {
		return err
	}
	if name == "" || len(name) > maxNameBytes {
		return fmt.Errorf("%w: RecordName: the name has %d bytes, and must have 1 to %d", ErrInvalidOptions, len(name), maxNameBytes)
	}
	if err := n.CheckID(NamedID(name)); err != nil {
		return err
	}
	return n.Names().Add(catalog.Label{Name: name})
}

const maxNameBytes = 4 << 10

// DataStructure is what the catalog knows of a data structure.
type DataStructure struct {
	ID          ID
	Incarnation id.Incarnation
	Options     Options
	// Replicas are the NodeIDs where replicas are, as far as the structure's
	// leader has told the catalog: a hint, and up to 32 of them.
	Replicas []string
	// Name is empty until a program has opened the structure or called RecordName. Kind is that of a
	// ready-made structure, such as "kv" or "queue". Parent is the store of a "shard". All are hints.
	Name, Kind string
	Parent     ID
}

// NewDataStructureID implements CopyCat.
func (a api) NewDataStructureID() (*ID, error) {
	s, err := id.NewStructure(time.Now(), rand.Reader)
	if err != nil {
		return nil, fmt.Errorf("make data structure ID: %w", err)
	}
	return &s, nil
}

// AllocateNewDataStructure implements CopyCat.
func (a api) AllocateNewDataStructure(opts ...AllocationOption) (*ID, error) {
	change, err := collect(opts)
	if err != nil {
		return nil, err
	}
	s, err := a.NewDataStructureID()
	if err != nil {
		return nil, err
	}
	return s, a.structures.Ensure(context.Background(), *s, change) // the ID also with an error: nobody else knows it
}

// DataStructures implements CopyCat.
func (a api) DataStructures(ctx context.Context) ([]DataStructure, error) {
	if a.node.Closed() {
		return nil, fmt.Errorf("list data structures: %w", ErrClosed)
	}
	ctx, cancel := a.node.Within(ctx)
	defer cancel()
	records, err := a.node.Catalog().List(ctx)
	if err != nil {
		return nil, a.node.Explain(err)
	}
	out := make([]DataStructure, 0, len(records))
	for _, r := range records {
		d := DataStructure{ID: r.Structure, Incarnation: r.Incarnation, Options: publicOptions(r.Options)}
		label := r.Label.Or(a.node.Names().Label(r.Structure))
		d.Name, d.Kind, d.Parent = label.Name, label.Kind, label.Parent
		where := r.Hint
		if len(where) == 0 {
			where = r.Members
		}
		d.Replicas = nodeNames(where)
		out = append(out, d)
	}
	return out, nil
}

// CreateDataStructure implements CopyCat.
func (a api) CreateDataStructure(ctx context.Context, s *ID, opts ...AllocationOption) error {
	if err := a.refuseCreation(ctx, s); err != nil {
		return err
	}
	change, err := collect(opts)
	if err := cmp.Or(a.node.CheckID(s), err); err != nil {
		return err
	}
	return a.structures.Create(ctx, s, change)
}

// CreateFromSnapshot creates a structure whose subscribers start from a snapshot of exactly size bytes, as
// StateMachine.Restore reads it. Use it to bring existing state into CopyCat. Unlike the first subscriber's
// base, the snapshot may have any size, and it cannot lose silently against an empty subscriber: if the
// structure exists, the error is ErrExists. A wrong size is ErrConfig.
//
// A structure that has no base yet holds nothing, and is replaced together with its options. A first subscription
// leaves such a structure if it fails, as with ErrExistingData. That needs a structure without [WithReadDelay].
//
// The structure appears only when the snapshot is stored. It starts with one voter on this node, so keep
// the original data until WaitHealthy returns. Writes wait for the other voters as after RestoreStructure, whose errors also apply.
// To create an encrypted structure, pass the result of [Encrypted] as cc.
func CreateFromSnapshot(ctx context.Context, cc CopyCat, id *ID, snapshot io.Reader, size int64, opts ...AllocationOption) error {
	a, err := apiOf(cc)
	if err != nil {
		return err
	}
	change, err := collect(opts)
	if err := cmp.Or(a.node.CheckID(id), err); err != nil {
		return err
	}
	if err := a.refuseCreation(ctx, id); err != nil {
		return err
	}
	return a.structures.CreateFromSnapshot(ctx, id, snapshot, size, change, node.KeyringOf(cc))
}

// AlterDataStructure implements CopyCat.
func (a api) AlterDataStructure(ctx context.Context, s *ID, opts ...AllocationOption) error {
	change, err := collect(opts)
	if err := cmp.Or(a.node.CheckID(s), err); err != nil {
		return err
	}
	return a.structures.Alter(ctx, s, "", change)
}

// DeleteDataStructure implements CopyCat.
func (a api) DeleteDataStructure(ctx context.Context, s *ID) error {
	return a.structures.Delete(ctx, s)
}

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

// Options are those of a data structure: see the options of
// AllocateNewDataStructure.
type Options struct {
	Voters                int
	DataCenters           int // over which voters are spread; 0: as many as there are voters
	LearnersPerDataCenter int
	PinnedDataCenters     []string // empty: all
	PreferredDataCenter   string   // of the leader; empty: any
	SnapshotEntries       uint64
	SnapshotBytes         uint64
	ReadDelay             time.Duration // 0: none
	VoterDataCenters      []string      // in the order of preference; empty: no list
}

func publicOptions(o engine.Options) Options {
	return Options{
		Voters: int(o.Voters), DataCenters: int(o.DataCenters), LearnersPerDataCenter: int(o.LearnersPerDataCenter),
		PinnedDataCenters: slices.Clone(o.PinnedDataCenters), PreferredDataCenter: o.PreferredDataCenter,
		SnapshotEntries: o.SnapshotEntries, SnapshotBytes: o.SnapshotBytes, ReadDelay: o.ReadDelay,
		VoterDataCenters: slices.Clone(o.VoterDataCenters),
	}
}
