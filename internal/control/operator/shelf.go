package operator

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"path"
	"slices"
	"time"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/catalog"
	"github.com/copycat-replication/copycat/internal/control/nodestatus"
	"github.com/copycat-replication/copycat/internal/node/disk/datadir"
	"github.com/copycat-replication/copycat/internal/structure/backup"
	"github.com/copycat-replication/copycat/internal/structure/backupfile"
	"github.com/copycat-replication/copycat/internal/vfs"
	"github.com/copycat-replication/copycat/raftgroup"
	"github.com/copycat-replication/copycat/snapshot"
	"github.com/copycat-replication/copycat/wal"
)

// The operations of copycat backup -superseded on a running node.
var (
	// PlanSuperseded chooses the replicas for a backup.
	PlanSuperseded = nodestatus.Operation[ShelfSelection, ShelfPlan]{Path: "/superseded/plan"}
	// BackupSuperseded answers with a backup of the replicas that have these log numbers. The caller must verify it.
	BackupSuperseded nodestatus.Stream[[]uint64] = "/superseded/backup"
)

// Shelf reads the replicas that a node keeps and does not use. The node may run, because nothing changes them.
type Shelf struct {
	cluster   id.Cluster
	log       *wal.Log
	snapshots *snapshot.Store
	nameOf    func(ulid string) string // nil if the node is stopped
}

// Shelf returns the running node's shelf.
func (p Purger) Shelf() Shelf {
	return Shelf{cluster: p.Dir.Identity().Cluster, log: p.Log, snapshots: p.Snapshots, nameOf: p.NameOf}
}

// WithShelf calls use with the shelf of a stopped node. It writes nothing to the directory, unless an unused replica
// has entries in the cold store, which cannot be opened without writing.
func WithShelf(dir string, use func(Shelf) error) (err error) {
	over := vfs.NewOverlay(vfs.OS{})
	defer func() { err = errors.Join(err, over.Close()) }()
	identity, err := datadir.ReadIdentity(over, dir)
	if err != nil {
		return fmt.Errorf("%s: %w", dir, err)
	}
	s := Shelf{cluster: identity.Cluster}
	if s.snapshots, err = snapshot.OpenStore(snapshot.Options{FS: over, Dir: path.Join(dir, "snapshots")}); err != nil {
		return err
	}
	defer func() { err = errors.Join(err, s.snapshots.Close()) }()
	if s.log, err = wal.Open(wal.Options{FS: over, Dir: path.Join(dir, "wal"), Cold: noCold{}}); err != nil {
		return err
	}
	if !s.needsColdStore() {
		return errors.Join(use(s), s.log.Close())
	}
	if err := s.log.Close(); err != nil {
		return err
	}
	node, err := openStopped(dir, "")
	if err != nil {
		return err
	}
	s.log = node.log
	return errors.Join(use(s), node.close())
}

func (s Shelf) needsColdStore() bool {
	cold := make(map[uint64]bool)
	for _, c := range s.log.ColdRanges() {
		cold[c.Group] = true
	}
	return slices.ContainsFunc(s.log.Groups(), func(st wal.GroupState) bool {
		rec, err := raftgroup.DecodeReplica(st.Meta)
		return err == nil && isShelved(rec.Phase) && cold[st.Group]
	})
}

// shelved is an intact replica that its node does not use.
type shelved struct {
	local       uint64
	group       id.Group
	label       catalog.Label
	quarantined bool
}

func (r shelved) String() string {
	name := r.group.Structure.String()
	if r.label.Name != "" {
		name = fmt.Sprintf("%q", r.label.Name)
	}
	return fmt.Sprintf("%s@%s (log number %d)", name, r.group.Incarnation, r.local)
}

// list returns the unused replicas except the catalog's, in the order in which the node got them.
func (s Shelf) list() (all []shelved) {
	in := inspection{r: new(Report), log: s.log, snaps: s.snapshots, hasCold: true}
	for _, st := range s.log.Groups() {
		rec, err := raftgroup.DecodeReplica(st.Meta)
		if err != nil {
			continue // copycat inspect reports it
		}
		isStatic := isShelved(rec.Phase) || s.nameOf == nil
		switch {
		case rec.Group.Structure == catalog.ID && isStatic:
			in.group(st) // it adds to in.r.catalogs
		case isShelved(rec.Phase):
			all = append(all, shelved{local: st.Group, group: rec.Group, quarantined: rec.Phase == raftgroup.PhaseQuarantined})
		}
	}
	for i := range all {
		all[i].label = s.labelOf(all[i].group, in.r.catalogs)
	}
	slices.SortFunc(all, func(a, b shelved) int { return cmp.Compare(a.local, b.local) })
	return all
}

// labelOf also consults the superseded catalogs, which alone know a structure whose creation was lost. It takes the
// kind only from a record of the same creation, because a name can be used again for another kind.
func (s Shelf) labelOf(group id.Group, catalogs []*catalog.Machine) (label catalog.Label) {
	for _, m := range catalogs {
		rec, _ := m.Record(group.Structure)
		if rec.Incarnation.Birth == group.Incarnation.Birth && rec.Label.Name != "" {
			return rec.Label
		}
		label.Name = cmp.Or(label.Name, rec.Label.Name)
	}
	if label.Name == "" && s.nameOf != nil {
		label.Name = s.nameOf(group.Structure.String())
	}
	return label
}

// Write writes the replicas with these log numbers as a backup, in this order.
func (s Shelf) Write(ctx context.Context, locals []uint64, w io.Writer) error {
	chosen, err := byLogNumber(s.list(), locals)
	if err != nil {
		return err
	}
	out := backupfile.NewWriter(w, backupfile.Header{Cluster: s.cluster, Began: time.Now().UnixNano(), Structures: uint32(len(chosen))}, nil)
	for _, r := range chosen {
		if err := s.writeSection(ctx, r, out); err != nil {
			err = fmt.Errorf("%s: %w", r, err)
			out.Fail(err)
			return err
		}
	}
	return out.Finish()
}

func (s Shelf) writeSection(ctx context.Context, r shelved, out *backupfile.Writer) error {
	x, err := raftgroup.ExportStored(ctx, s.log, s.snapshots, r.local)
	if err != nil {
		return err
	}
	labeled, err := backup.WithLabel(x, r.label, 0)
	if err == nil {
		err = out.Section(r.group.Structure, x.Info.Bytes, labeled)
	}
	return errors.Join(err, x.Close())
}

// byLogNumber picks replicas, and refuses two of one structure, which a backup cannot hold.
func byLogNumber(all []shelved, locals []uint64) (chosen []shelved, _ error) {
	taken := make(map[id.Structure]shelved)
	for _, local := range locals {
		i, found := slices.BinarySearchFunc(all, local, func(r shelved, local uint64) int { return cmp.Compare(r.local, local) })
		if !found {
			return nil, refusal("the node keeps no unused replica of a structure with log number %d; copycat inspect lists them", local)
		}
		r := all[i]
		if other, twice := taken[r.group.Structure]; twice {
			return nil, refusal("a backup holds one replica of a structure, so %s and %s need one each", other, r)
		}
		taken[r.group.Structure] = r
		chosen = append(chosen, r)
	}
	return chosen, nil
}

func refusal(format string, args ...any) error {
	return nodestatus.Refusal(fmt.Sprintf(format, args...))
}
