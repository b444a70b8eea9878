package archive

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"slices"
	"strconv"
	"time"

	"github.com/cespare/xxhash/v2"

	"github.com/copycat-replication/copycat/internal/node/cluster/archiving"
)

const (
	// idObject has random content, by which archivers tell whether they see the same store.
	idObject = "id"
	// probeEvery is the least time between two probes. An idle writer makes one with each round.
	probeEvery = heartbeat / 2
)

// errBareDirectory means that a directory lacks the archive that it had. It may be the mount point of a share that
// is not mounted, where objects would fill the node's own disk and no restore would find them.
var errBareDirectory = errors.New("the directory has had an archive, and has none now")

// directoryOf returns the absolute path of a store that Dir has made, or "".
func directoryOf(store Store) string {
	switch s := store.(type) {
	case *interruptible:
		return directoryOf(s.store)
	case localStore:
		return s.absolutePath()
	}
	return ""
}

// identify reads or creates the store's ID. The first time, it also makes sure that the store refuses a name that is taken.
func (a *archiver) identify(ctx context.Context) error {
	service, directory, known := a.node.Archiving(), directoryOf(a.client.store), a.storeID
	if directory != "" {
		known = service.DirectoryArchive(directory)
	}
	a.client.pinned = nil
	object, err := a.client.read(ctx, idObject)
	if errors.Is(err, fs.ErrNotExist) {
		if directory != "" && known != "" {
			return fmt.Errorf("%s: %w", directory, errBareDirectory)
		}
		_, err = a.client.put(ctx, idObject, []byte(rand.Text()))
		if err != nil && !errors.Is(err, errTaken) {
			return err
		}
		object, err = a.client.read(ctx, idObject)
	}
	if err != nil {
		return fmt.Errorf("read %s: %w", idObject, err)
	}
	if _, _, err := unseal(idObject, object); unlessDamage(err) != nil { // a corrupt ID is as good as any
		return err
	}
	if directory != "" {
		a.client.pinned = &object
	}
	if !a.checked {
		switch err := a.client.create(ctx, idObject, object); {
		case err == nil:
			return ErrUnconditional
		case !errors.Is(err, fs.ErrExist):
			return fmt.Errorf("write %s: %w", idObject, err)
		}
	}
	a.checked = true
	a.storeID = strconv.FormatUint(xxhash.Sum64(object), 16)
	a.candidate.SetArchive(a.storeID, directory)
	if known != "" && known != a.storeID {
		service.Notify(archiving.CauseLoss, "the archive's store was emptied or replaced; earlier moments may be lost")
	}
	if directory != "" {
		service.RememberDirectory(directory, a.storeID)
	}
	return nil
}

// checkDirectory fails if the store is a directory, and no longer the one that the archiver has identified. A mount
// can come or go at any moment, so this precedes every change.
func (c *client) checkDirectory(ctx context.Context) error {
	if c.pinned == nil {
		return nil
	}
	object, err := c.store.Read(ctx, idObject)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return errBareDirectory
	case err == nil && !bytes.Equal(object, *c.pinned):
		return errors.New("the directory now holds another archive")
	}
	return err
}

// confirmStore proves that the store is still the one that holds the writer's newest checkpoint. A sweep deletes
// checkpoints first, so it also proves that retention has not freed the number of the next round.
func (w *writer) confirmStore(ctx context.Context) error {
	t := w.timeline
	w.upkeep.confirmed = time.Now()
	if len(t.marks) == 0 {
		last, err := t.lastRound(ctx, w.state.Seq)
		if err == nil && last != w.state.Seq {
			return errTaken
		}
		return err
	}
	newest, next := t.marks[len(t.marks)-1], ""
	err := t.walk(ctx, t.name+checkpoints, newest.seq, func(_ uint64, name string) bool {
		next = name
		return false
	})
	switch {
	case err != nil, next == newest.name():
		return err
	case next != "":
		return errTaken // another writer has gone on, and this checkpoint has expired
	}
	if err := t.checkDirectory(ctx); err != nil {
		return err
	}
	lost := missing(t.name + checkpoints + newest.name())
	w.reportDamage(lost)
	return fmt.Errorf("archive object %q: %w", lost.Object, lost.Err)
}

// probing is a writer's state for the probes, which look for lost objects between two audits. Each takes one request
// and runs beside the rounds. They alternate between the latest rounds and the oldest data that the latest moment needs.
type probing struct {
	result   chan finding // of the probe that runs, or nil
	began    time.Time
	dataNext bool
	through  uint64 // the last round that a probe has looked for
}

// finding is what a probe has missed. One that fails has missed nothing: the rounds report a store that is down.
type finding struct {
	round uint64
	data  bool
}

// startProbe starts a probe, if one is due.
func (w *writer) startProbe() {
	p := &w.upkeep.probing
	if p.result != nil || time.Since(p.began) < probeEvery {
		return
	}
	reader := &timeline{client: w.client, name: w.timeline.name}
	var probe func() finding
	if objects := w.state.objects(); p.dataNext && len(objects) > 0 {
		oldest := slices.Min(slices.Collect(maps.Keys(objects)))
		probe = func() finding { return finding{data: reader.lacksData(w.ctx, oldest)} }
	} else {
		from, through := w.timeline.marks[len(w.timeline.marks)-1].seq, w.state.Seq
		if p.through != 0 {
			from = min(from, p.through)
		}
		p.through = through
		probe = func() finding { return finding{round: reader.firstMissingRound(w.ctx, from, through)} }
	}
	result := make(chan finding, 1)
	p.result = result
	p.began = time.Now()
	p.dataNext = !p.dataNext
	w.tasks.Go(func() { result <- probe() })
}

// finishProbe acts on the result of a probe, if there is one. A new checkpoint makes the latest moment independent
// of lost rounds, and an audit finds the data that was lost with them.
func (w *writer) finishProbe(ctx context.Context) error {
	u := &w.upkeep
	var f finding
	select {
	case f = <-u.probing.result:
		u.probing.result = nil
	default:
	}
	lostRound := f.round != 0 && f.round >= u.sweeping
	if !lostRound && !f.data {
		return nil
	}
	if err := w.confirmStore(ctx); err != nil {
		return err
	}
	u.auditDue = true
	if lostRound {
		u.urgent = true
		w.reportDamage(missing(w.timeline.name + rounds + number(f.round)))
	}
	return nil
}

// firstMissingRound returns the first number of a range that has no round, or zero.
func (t *timeline) firstMissingRound(ctx context.Context, from, through uint64) uint64 {
	next := from
	err := t.walk(ctx, t.name+rounds, from, func(seq uint64, _ string) bool {
		if seq == next {
			next++
		}
		return seq < next && next <= through
	})
	if err != nil || next > through || t.checkDirectory(ctx) != nil {
		return 0
	}
	return next
}

// lacksData reports whether a data object is known to be missing.
func (t *timeline) lacksData(ctx context.Context, object string) bool {
	seq, _, _ := cutNumber(object)
	last := ""
	err := t.walk(ctx, t.name+data, seq, func(_ uint64, name string) bool {
		last = name
		return name < object
	})
	return err == nil && last != object
}

// audit removes from names those that exist.
func (t *timeline) audit(ctx context.Context, names map[string]bool) error {
	err := t.walk(ctx, t.name+data, 0, func(_ uint64, name string) bool {
		delete(names, name)
		return len(names) > 0
	})
	if err != nil || len(names) == 0 {
		return err
	}
	return t.checkDirectory(ctx)
}
