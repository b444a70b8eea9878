package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/catalog"
	"github.com/copycat-replication/copycat/internal/fault"
	"github.com/copycat-replication/copycat/internal/node/cluster/names"
	"github.com/copycat-replication/copycat/internal/structure/backupfile"
	"github.com/copycat-replication/copycat/internal/structure/shardset"
	"github.com/copycat-replication/copycat/raftgroup"
	"github.com/copycat-replication/copycat/raftgroup/api"
)

// part says what a section is.
type part struct {
	id    id.Structure
	store *shardset.Store // nil unless it is read as the map or a shard of this store
	index uint32          // of a shard
	kind  string
}

// loader stores a section. It must keep nothing if it fails.
type loader func(io.Reader, part) (api.ExportInfo, error)

// reader passes the selected sections of a backup to a loader. A selected store includes its shards, and its
// map is passed last. Backups of feature level 1 can have shards before their map, which wait in a spool.
type reader struct {
	opt   RestoreOptions
	file  *backupfile.Reader
	spool *spool // nil if load only verifies
	load  loader
	info  Info

	section io.Reader                      // the current one
	labels  map[id.Structure]catalog.Label // of all sections so far

	groups  []*shardset.Group     // the sections that may be parts of a store
	shards  map[id.Structure]part // of the named stores so far
	held    map[id.Structure]func(part) (api.ExportInfo, error)
	unknown int // selected structures that are, or may turn out to be, stores without a name
	others  int // sections that are no parts of a store
}

// read loads the selected sections. Without a selection, none has to wait.
func read(ctx context.Context, from io.Reader, opt RestoreOptions, held *spool, load loader) (Info, error) {
	r, err := newReader(ctx, from, opt, held, load)
	if err != nil {
		return Info{}, err
	}
	if len(opt.Structures) == 0 {
		return r.readAll(r.loadNow)
	}
	return r.readAll(r.route)
}

func newReader(ctx context.Context, from io.Reader, opt RestoreOptions, held *spool, load loader) (*reader, error) {
	if from == nil {
		return nil, fault.Config("the backup's reader is nil")
	}
	file, err := backupfile.NewReader(ctx, from, opt.Progress)
	if err != nil {
		return nil, restoreError(err)
	}
	labels := map[id.Structure]catalog.Label{}
	withKind := func(from io.Reader, p part) (api.ExportInfo, error) {
		p.kind = labels[p.id].Kind
		return load(from, p)
	}
	return &reader{
		opt: opt, file: file, spool: held, load: withKind, labels: labels, info: newInfo(file.Header), unknown: len(opt.Structures),
		shards: map[id.Structure]part{}, held: map[id.Structure]func(part) (api.ExportInfo, error){},
	}, nil
}

func (r *reader) selected(s id.Structure) bool {
	return len(r.opt.Structures) == 0 || slices.Contains(r.opt.Structures, s)
}

// isShard reports whether a section that has been read is one shard of a store.
func (r *reader) isShard(s id.Structure) bool {
	return slices.ContainsFunc(r.groups, func(g *shardset.Group) bool { return g.ID == s && g.Kind == shardset.KindShard })
}

func (r *reader) readAll(section func(part) error) (_ Info, err error) {
	defer func() { err = errors.Join(err, r.spool.close()) }()
	for s, err := r.file.Next(); err != io.EOF; s, err = r.file.Next() {
		switch {
		case err != nil:
			return Info{}, err
		case s.IsZero() || s == catalog.ID:
			return Info{}, fmt.Errorf("%w: it has the reserved ID %s", backupfile.ErrCorrupt, s)
		}
		if r.labels[s], r.info.finalLevel, r.section, err = peekLabel(r.file, s); err == nil {
			err = section(part{id: s})
		}
		if err != nil && !errors.Is(err, backupfile.ErrAbandoned) {
			return Info{}, fmt.Errorf("structure %s: %w", s, restoreError(err))
		}
	}
	if err := r.finish(); err != nil {
		return Info{}, restoreError(err)
	}
	for _, g := range r.groups { // a shard map is not encrypted, but checks a key
		if i := slices.IndexFunc(r.info.Structures, func(s Structure) bool { return s.ID == g.ID }); i >= 0 && g.Map.Encrypted() {
			r.info.Structures[i].Keys = g.Map.Keys()
		}
	}
	r.info.Deleted = r.file.Deleted
	return r.info.finish(r.file.Size()), nil
}

// route loads, holds or skips the current section.
func (r *reader) route(p part) error {
	shard, claimed := r.shards[p.id]
	switch {
	case claimed && r.selected(shard.store.ID):
		return r.loadNow(shard)
	case r.selected(p.id), !claimed && r.unknown > 0 && !r.opt.AllowIncomplete:
		return r.hold(p)
	}
	return nil
}

func (r *reader) loadNow(p part) error {
	var loaded api.ExportInfo
	g, err := scanning(r.section, p.id, func(from io.Reader) (err error) {
		loaded, err = r.load(from, p)
		return err
	})
	if err == nil {
		r.note(g)
		r.info.add(p.id, r.labels[p.id], loaded)
	}
	return err
}

// hold keeps a section until the end if it may be a part of a store. Otherwise it loads a selected one.
func (r *reader) hold(p part) error {
	if r.spool == nil {
		var loaded api.ExportInfo
		var refused error
		g, err := scanning(r.section, p.id, func(from io.Reader) error {
			loaded, refused = r.load(from, p)
			_, err := io.Copy(io.Discard, from)
			return err
		})
		if err == nil {
			r.note(g)
			r.held[p.id] = func(part) (api.ExportInfo, error) { return loaded, refused }
		}
		return r.unlessUnreadable(p, err)
	}
	start, spooled := r.spool.size, &lenientWriter{to: r.spool} // a full disk matters only if the section is needed
	g, err := shardset.Scan(io.TeeReader(r.section, spooled), p.id, shardset.DepthAll)
	if err == nil && g.Kind != shardset.KindOther {
		if _, err = io.Copy(spooled, r.section); err == nil {
			r.note(g)
			data := r.spool.since(start)
			r.held[p.id] = func(p part) (api.ExportInfo, error) {
				if spooled.err != nil {
					return g.Info, spooled.err
				}
				return r.load(data, p)
			}
			return nil
		}
	}
	defer func() { r.spool.size = start }()
	if err != nil || !r.selected(p.id) {
		return r.unlessUnreadable(p, err)
	}
	if err = spooled.err; err == nil {
		g.Info, err = r.load(io.MultiReader(r.spool.since(start), r.section), p)
	}
	if err == nil {
		r.note(g)
		r.info.add(p.id, r.labels[p.id], g.Info)
	}
	return err
}

// unlessUnreadable drops the error of a section that was not selected and that this build cannot interpret.
func (r *reader) unlessUnreadable(p part, err error) error {
	if !r.selected(p.id) && (errors.Is(err, raftgroup.ErrMalformedExport) || errors.Is(err, raftgroup.ErrNewerFormat)) {
		return nil
	}
	return err
}

// note records what a complete section says about the stores.
func (r *reader) note(g *shardset.Group) {
	if g.Kind == shardset.KindOther {
		r.others++
	} else {
		r.groups = append(r.groups, g)
	}
	s := shardset.NewStore(g, r.opt.Names)
	if r.selected(g.ID) && (g.Kind != shardset.KindMap || s.Name != "") {
		r.unknown--
	}
	if g.Kind == shardset.KindMap && s.Name != "" && !r.opt.AllowIncomplete {
		for i, shard := range shardset.ShardIDs(s.Name) {
			r.shards[shard] = part{id: shard, store: s, index: uint32(i)}
		}
	}
}

// finish checks the selected stores, and loads the held sections that are needed.
func (r *reader) finish() error {
	stores, err := r.wholeStores()
	if err != nil {
		return err
	}
	var parts []part
	for _, s := range stores {
		for i, g := range s.Shards {
			if g != nil {
				parts = append(parts, part{id: g.ID, store: s, index: uint32(i)})
			}
		}
		parts = append(parts, part{id: s.ID, store: s})
	}
	for _, g := range r.groups {
		if r.selected(g.ID) {
			parts = append(parts, part{id: g.ID})
		}
	}
	for _, s := range r.opt.Structures {
		parts = append(parts, part{id: s})
	}
	for _, p := range parts {
		if load := r.held[p.id]; load != nil {
			x, err := load(p)
			if err != nil {
				return fmt.Errorf("structure %s: %w", p.id, err)
			}
			r.info.add(p.id, r.labels[p.id], x)
			delete(r.held, p.id)
		}
	}
	for _, s := range r.opt.Structures {
		if !slices.ContainsFunc(r.info.Structures, func(b Structure) bool { return b.ID == s }) {
			err := fmt.Errorf("%w: the backup does not include %s", catalog.ErrUnknown, s)
			if name := shardset.NameOf(s, r.opt.Names); name != "" {
				_, nearest := names.Resolve("name:"+name, r.labels)
				err = errors.Join(err, nearest)
			}
			return err
		}
	}
	return nil
}

// wholeStores returns the selected stores, or an error if one of them lacks keys.
func (r *reader) wholeStores() ([]*shardset.Store, error) {
	if r.opt.AllowIncomplete {
		return nil, nil
	}
	all := len(r.opt.Structures) == 0
	if all && r.others == 0 && len(r.groups) > 0 && !slices.ContainsFunc(r.groups, func(g *shardset.Group) bool { return g.Kind != shardset.KindShard }) {
		return nil, fmt.Errorf("%w: it has shards, but not their store's shard map", backupfile.ErrIncomplete)
	}
	// The caller may have selected each shard of a store without a name.
	listed := shardset.Resolve(slices.DeleteFunc(slices.Clone(r.groups), func(g *shardset.Group) bool { return !r.selected(g.ID) }), r.opt.Names)
	stores := slices.DeleteFunc(shardset.Resolve(r.groups, r.opt.Names), func(s *shardset.Store) bool { return !r.selected(s.ID) })
	for i, s := range stores {
		if s.Name == "" && listed[i].Check() == nil {
			stores[i] = listed[i]
		} else if err := cmp.Or(s.Identified(), s.Check()); err != nil {
			return nil, fmt.Errorf("%w: %w", backupfile.ErrIncomplete, err)
		}
	}
	return stores, nil
}
