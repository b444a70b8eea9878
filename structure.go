package copycat

import (
	"cmp"
	"context"
	"crypto/rand"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/copycat-replication/copycat/catalog"
	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/node"
	"github.com/copycat-replication/copycat/raftgroup"
)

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
		return invalidOption("RecordName: the name has %d bytes, and must have 1 to %d", len(name), maxNameBytes)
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

// AllocationOption is an option of a data structure: for AllocateNewDataStructure
// and CreateDataStructure, and for AlterDataStructure later. One that makes no
// sense is ErrInvalidOptions there. It may be used any number of times.
type AllocationOption func(*allocation) error

// allocation collects options.
type allocation struct {
	change      raftgroup.OptionsChange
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
		a.set(raftgroup.OptionDataCenters, func(o *raftgroup.Options) { o.DataCenters = uint32(n) })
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
		a.set(raftgroup.OptionVoters, func(o *raftgroup.Options) { o.Voters = uint32(n) })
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
		a.set(raftgroup.OptionLearnersPerDataCenter, func(o *raftgroup.Options) { o.LearnersPerDataCenter = uint32(n) })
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
		a.set(raftgroup.OptionPinnedDataCenters, func(o *raftgroup.Options) { o.PinnedDataCenters = names })
		return nil
	}
}

// WithPreferredDataCenter asks for the leader to be in a data center, if a
// voter there can lead. Of two data centers, that one also gets the majority of the voters.
// Empty: the cluster's primary data center ([SetPrimaryDataCenter]), or else anywhere.
func WithPreferredDataCenter(name string) AllocationOption {
	return func(a *allocation) error {
		a.set(raftgroup.OptionPreferredDataCenter, func(o *raftgroup.Options) { o.PreferredDataCenter = name })
		return nil
	}
}

// WithReadDelay lets every subscriber serve linearizable reads from its own copy, without a round trip. In
// return each change becomes visible, and its Propose returns, d later. Choose about twice the longest round
// trip from a reader to the leader. A reader for which d is too short asks the leader as usual, and its node
// reports ConditionReadDelayTooShort. Zero, the default, turns it off, and the limit is 10 s.
//
// It needs no synchronized clocks, but each clock's rate must be right to within 1/12, and a clock must count
// the time for which its machine is frozen. While older nodes remain, the error is an *UpgradeError.
func WithReadDelay(d time.Duration) AllocationOption {
	return func(a *allocation) error {
		if d < 0 || d > raftgroup.MaxReadDelay {
			return invalidOption("WithReadDelay(%s): must be 0 to %s", d, raftgroup.MaxReadDelay)
		}
		a.set(raftgroup.OptionReadDelay, func(o *raftgroup.Options) { o.ReadDelay = d })
		return nil
	}
}

func invalidOption(format string, args ...any) error {
	return fmt.Errorf("%w: %w", ErrInvalidOptions, fmt.Errorf(format, args...))
}

func (a *allocation) set(option raftgroup.Option, f func(*raftgroup.Options)) {
	f(&a.change.Options)
	if !slices.Contains(a.change.Fields, option) {
		a.change.Fields = append(a.change.Fields, option)
	}
}

// collect makes one change of several options.
func collect(opts []AllocationOption) (raftgroup.OptionsChange, error) {
	var a allocation
	for _, o := range opts {
		if o == nil {
			return a.change, invalidOption("an option is nil")
		}
		if err := o(&a); err != nil {
			return a.change, err
		}
	}
	if a.dataCenters > 0 && !slices.Contains(a.change.Fields, raftgroup.OptionVoters) {
		a.set(raftgroup.OptionVoters, func(o *raftgroup.Options) { o.Voters = uint32(a.dataCenters | 1) }) // odd
	}
	return a.change, nil
}

// NewDataStructureID implements CopyCat.
func (a *api) NewDataStructureID() (*ID, error) {
	s, err := id.NewStructure(time.Now(), rand.Reader)
	if err != nil {
		return nil, fmt.Errorf("make data structure ID: %w", err)
	}
	return &s, nil
}

// AllocateNewDataStructure implements CopyCat.
func (a *api) AllocateNewDataStructure(opts ...AllocationOption) (*ID, error) {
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
func (a *api) DataStructures(ctx context.Context) ([]DataStructure, error) {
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
func (a *api) CreateDataStructure(ctx context.Context, s *ID, opts ...AllocationOption) error {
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
// The structure appears only when the snapshot is stored. It starts with one voter on this node, so keep
// the original data until WaitHealthy returns. Writes wait for the other voters as after RestoreStructure, whose errors also apply.
// To create an encrypted structure, pass the result of [Encrypted] as cc.
func CreateFromSnapshot(ctx context.Context, cc CopyCat, id *ID, snapshot io.Reader, size int64, opts ...AllocationOption) error {
	n, err := node.Of(cc)
	if err != nil {
		return err
	}
	change, err := collect(opts)
	if err := cmp.Or(n.CheckID(id), err); err != nil {
		return err
	}
	if err := refuseCreation(ctx, cc, id); err != nil {
		return err
	}
	return n.Structures().CreateFromSnapshot(ctx, id, snapshot, size, change, node.KeyringOf(cc))
}

// AlterDataStructure implements CopyCat.
func (a *api) AlterDataStructure(ctx context.Context, s *ID, opts ...AllocationOption) error {
	return a.alter(ctx, s, "", opts)
}

func (a *api) alter(ctx context.Context, s *ID, name string, opts []AllocationOption) error {
	change, err := collect(opts)
	if err := cmp.Or(a.node.CheckID(s), err); err != nil {
		return err
	}
	return a.structures.Alter(ctx, s, name, change)
}

// DeleteDataStructure implements CopyCat.
func (a *api) DeleteDataStructure(ctx context.Context, s *ID) error {
	return a.structures.Delete(ctx, s)
}

// SetPrimaryDataCenter names the data center that all structures prefer, and the catalog too, as if each had
// [WithPreferredDataCenter]. A structure's own preference and pins come first. In a cluster of two data
// centers the primary one gets every majority, so that the loss of the other stops nothing. The empty name
// means none. The cluster stores the name; backups do not.
//
// For a planned switch-over, name the other data center while both run. The call returns when leaders and
// voters have moved. If ctx ends after the name was stored, the error says so, and the moves continue.
//
// A name without a live voting node is ErrInvalidOptions. All live nodes must have feature level 2
// (ErrUpgradeRequired), and the catalog its quorum (ErrCatalogUnavailable).
func SetPrimaryDataCenter(ctx context.Context, cc CopyCat, name string) error {
	n, err := node.Of(cc)
	if err != nil {
		return err
	}
	if err := n.SetPrimary(ctx, name); err != nil {
		return fmt.Errorf("set the primary data center to %q: %w", name, err)
	}
	return nil
}

// PrimaryDataCenter returns the name that SetPrimaryDataCenter has stored, or "". It needs no quorum, so a
// node that is cut off may return an earlier one. A node that has not read the catalog yet waits until ctx
// ends (ErrCatalogUnavailable).
func PrimaryDataCenter(ctx context.Context, cc CopyCat) (string, error) {
	n, err := node.Of(cc)
	if err != nil {
		return "", err
	}
	return n.Primary(ctx)
}

// AwaitStandby waits until the standby site has stored all that a structure had committed before the call,
// including its catalog record and, for a sharded store, its shards. Those changes then survive the loss of the
// primary site. The standby site is the other data center of a cluster with two and a primary one.
//
// It takes about one round trip between the sites. While the standby is unreachable, it waits until ctx ends.
// Structures lag separately, so call it between two writes if the second must not survive without the first.
//
// It returns ErrNoStandby at once if the cluster has no standby site or the structure cannot have a copy there,
// and ErrUpgradeRequired if a leader runs an older release. It returns ErrRebuilt if a promotion or recovery has
// ended the incarnation that this node last opened, until the program opens the structure again. With [KeepOpen],
// that is when Get returns the new handle, or when ctx derives from the context of the new call of open.
func AwaitStandby(ctx context.Context, cc CopyCat, id *ID) error {
	n, err := node.Of(cc)
	if err != nil {
		return err
	}
	return n.AwaitStandby(ctx, id)
}
