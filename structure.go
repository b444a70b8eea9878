package copycat

import (
	"cmp"
	"context"
	"crypto/rand"
	"fmt"
	"io"
	"time"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/catalog"
	"github.com/copycat-replication/copycat/internal/node"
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

// SetPrimaryDataCenter names the data center that all structures prefer, and the catalog too, as if each had
// [WithPreferredDataCenter]. A structure's own preference and pins come first. In a cluster of two data
// centers the primary one gets every majority, so that the loss of the other stops nothing. The empty name
// means none. The cluster stores the name; backups do not.
//
// For a planned switch-over, name the other data center while both run. The call returns when leaders and
// voters have moved. If ctx ends after the name was stored, the error says so, and the moves continue.
//
// A name without a live voting node is ErrInvalidOptions. The catalog must have its quorum (ErrCatalogUnavailable).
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
// It returns ErrNoStandby at once if the cluster has no standby site or the structure cannot have a copy there.
// It returns ErrRebuilt if a promotion or recovery has
// ended the incarnation that this node last opened, until the program opens the structure again. With [KeepOpen],
// that is when Get returns the new handle, or when ctx derives from the context of the new call of open.
func AwaitStandby(ctx context.Context, cc CopyCat, id *ID) error {
	n, err := node.Of(cc)
	if err != nil {
		return err
	}
	return n.AwaitStandby(ctx, id)
}
