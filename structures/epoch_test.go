package structures_test

import (
	"bytes"
	"context"
	"errors"
	"maps"
	"slices"
	"testing"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/internal/testing/long"
	"github.com/copycat-replication/copycat/internal/testing/modelrig"
	"github.com/copycat-replication/copycat/structures/election"
	"github.com/copycat-replication/copycat/structures/eventlog"
	"github.com/copycat-replication/copycat/structures/kv"
	"github.com/copycat-replication/copycat/structures/lock"
	"github.com/copycat-replication/copycat/structures/queue"
	"github.com/copycat-replication/copycat/structures/sharded"
	"github.com/copycat-replication/copycat/structures/value"
)

func (s *scene) openMap(name string) *kv.Map[string] {
	return modelrig.Must(kv.Open[string](s.ctx, s.node(), s.prefix+name))(s.t)
}

func (s *scene) put(m *kv.Map[string], key string, opts ...kv.PutOption) uint64 {
	return modelrig.Must(m.Put(s.ctx, key, "", opts...))(s.t).Revision
}

func (s *scene) openLog(name string) *eventlog.Log[string] {
	return modelrig.Must(eventlog.Open[string](s.ctx, s.node(), s.prefix+name))(s.t)
}

func (s *scene) openLock(name string, ttl time.Duration) *lock.Lock {
	return modelrig.Must(lock.Open(s.ctx, s.node(), s.prefix+name, lock.WithTTL(ttl)))(s.t)
}

func (s *scene) close(h interface{ Close(context.Context) error }) {
	modelrig.Is(s.t, h.Close(s.ctx), nil)
}

// issuers open a structure, make it issue one number and close it.
var issuers = map[string]func(s *scene, name string) uint64{
	"token": func(s *scene, name string) uint64 {
		l := s.openLock(name, time.Second)
		defer s.close(l)
		return modelrig.Must(l.Lock(s.ctx))(s.t).Token()
	},
	"keyed token": func(s *scene, name string) uint64 {
		set := modelrig.Must(lock.OpenSet(s.ctx, s.node(), s.prefix+name, lock.WithTTL(time.Second)))(s.t)
		defer s.close(set)
		return modelrig.Must(set.Lock(s.ctx, "key"))(s.t).Token()
	},
	"term": func(s *scene, name string) uint64 {
		e := modelrig.Must(election.Open[string](s.ctx, s.node(), s.prefix+name, election.WithTTL(time.Second)))(s.t)
		defer s.close(e)
		return modelrig.Must(e.Campaign(s.ctx, ""))(s.t).Term()
	},
	"map revision": func(s *scene, name string) uint64 {
		m := s.openMap(name)
		defer s.close(m)
		return s.put(m, "key")
	},
	"value revision": func(s *scene, name string) uint64 {
		v := modelrig.Must(value.Open[string](s.ctx, s.node(), s.prefix+name))(s.t)
		defer s.close(v)
		return modelrig.Must(v.Set(s.ctx, ""))(s.t)
	},
	"offset": func(s *scene, name string) uint64 {
		l := s.openLog(name)
		defer s.close(l)
		return modelrig.Must(l.Append(s.ctx, ""))(s.t)
	},
	"item ID": func(s *scene, name string) uint64 {
		q := modelrig.Must(queue.Open[string](s.ctx, s.node(), s.prefix+name))(s.t)
		defer s.close(q)
		return modelrig.Must(q.Put(s.ctx, ""))(s.t)
	},
}

func TestNumbersNeverRepeat(t *testing.T) {
	long.Only(t)
	eachAccident(t, func(t *testing.T, s *scene, a accident) {
		highest := make(map[string]uint64)
		issue := func(kind, name string) {
			n := issuers[kind](s, name)
			if n <= highest[name] || n >= 1<<53 {
				t.Errorf("%s %d follows %d", name, n, highest[name])
			}
			highest[name] = n
		}
		kinds := slices.Sorted(maps.Keys(issuers))
		for _, kind := range kinds {
			issue(kind, kind)
			modelrig.Equal(t, highest[kind], 1)
		}
		goBack := a.save(s, kinds)
		for round := range 3 {
			if round > 0 {
				goBack()
			}
			for _, kind := range kinds {
				issue(kind, kind)
			}
			if a.wholeNode {
				issue("token", "created later")
			}
		}
	})
}

func TestMapCursorsAfterAnAccident(t *testing.T) {
	long.Medium(t)
	eachAccident(t, func(t *testing.T, s *scene, a accident) {
		m := s.openMap("map")
		saved := s.put(m, "saved")
		goBack := a.save(s, []string{"map"})
		m = s.openMap("map")
		lost, position := s.put(m, "key"), m.Position()
		goBack()
		m = s.openMap("map")
		modelrig.Is(t, modelrig.Err(modelrig.Pull(t, m.Watch(s.ctx, kv.Span{}, lost+1))()), kv.ErrCompacted)
		present := m.Watch(s.ctx, kv.Span{}, 0)
		first := s.put(m, "key")
		modelrig.Equal(t, s.put(m, "other"), first+1)
		modelrig.Equal(t, modelrig.Must(modelrig.Pull(t, present)())(t).Revision, first)

		modelrig.Is(t, modelrig.Err(modelrig.Pull(t, m.Watch(s.ctx, kv.Span{}, lost+1))()), kv.ErrCompacted)
		modelrig.Is(t, modelrig.Err(m.CompareAndSwap(s.ctx, "key", lost, "")), kv.ErrConflict)
		modelrig.Is(t, modelrig.Err(m.Get(s.ctx, "key", copycat.AtLeast(position))), copycat.ErrForeignPosition)
		from, want := uint64(1), []uint64{first}
		if a.keepsData {
			modelrig.Equal(t, modelrig.Must(modelrig.Pull(t, m.Watch(s.ctx, kv.Span{}, saved+1))())(t).Revision, first)
			modelrig.Must(m.CompareAndSwap(s.ctx, "saved", saved, ""))(t)
			from, want = saved, []uint64{saved, first}
		}
		next := modelrig.Pull(t, m.Watch(s.ctx, kv.Span{}, from))
		for _, revision := range want {
			modelrig.Equal(t, modelrig.Must(next())(t).Revision, revision)
		}
	})
}

// A restore expires keys before the epoch begins. That must not reissue the revisions of lost changes.
func TestExpiryAtARestoreGetsNewRevisions(t *testing.T) {
	s := newScene(t)
	m := s.openMap("map")
	saved := s.put(m, "ephemeral", kv.WithSession())
	goBack := accidents["restore as a new cluster"].save(s, nil)
	lost := s.put(m, "key")
	goBack()
	m = s.openMap("map")
	modelrig.Is(t, modelrig.Err(modelrig.Pull(t, m.Watch(s.ctx, kv.Span{}, lost+1))()), kv.ErrCompacted)
	expiry := modelrig.Must(modelrig.Pull(t, m.Watch(s.ctx, kv.Span{}, saved+1))())(t)
	modelrig.Equal(t, expiry.Type, kv.EventExpire)
	modelrig.Equal(t, expiry.Revision > lost, true)
	modelrig.Equal(t, s.put(m, "key"), expiry.Revision+1)
}

func TestLogCursorsAfterAnAccident(t *testing.T) {
	long.Medium(t)
	eachAccident(t, func(t *testing.T, s *scene, a accident) {
		l := s.openLog("log")
		saved := modelrig.Must(l.Append(s.ctx, "saved"))(t)
		modelrig.Is(t, l.SetOffset(s.ctx, "reader", saved+1), nil)
		goBack := a.save(s, []string{"log"})
		lost := modelrig.Must(s.openLog("log").Append(s.ctx, "lost"))(t)
		goBack()
		l = s.openLog("log")
		read := func(from uint64) (values []string) {
			for e, err := range l.Read(s.ctx, from) {
				modelrig.Is(t, err, nil)
				values = append(values, e.Value)
			}
			return values
		}
		resume := modelrig.Must(l.Offset(s.ctx, "reader"))(t)
		modelrig.Equal(t, read(resume), nil)
		modelrig.Is(t, modelrig.Err(modelrig.Pull(t, l.Follow(s.ctx, lost+1))()), eventlog.ErrTruncated)
		want := []string{"a", "b", "c"}
		first := modelrig.Must(l.Append(s.ctx, want...))(t)

		truncated, _ := errors.AsType[*eventlog.TruncatedError](modelrig.Err(modelrig.Pull(t, l.Read(s.ctx, lost+1))()))
		modelrig.Equal(t, truncated, &eventlog.TruncatedError{Offset: lost + 1, Oldest: first})
		modelrig.Is(t, l.SetOffset(s.ctx, "reader", lost+1), eventlog.ErrTruncated)
		modelrig.Equal(t, read(resume), want)
		if a.keepsData {
			want = slices.Insert(want, 0, "saved")
		}
		modelrig.Equal(t, read(eventlog.Oldest), want)
	})
}

func TestShardedCursorsAfterAnAccident(t *testing.T) {
	long.Only(t)
	s := newScene(t)
	// write returns a new key's revision and the cursor after it.
	write := func(store *sharded.Store[string], key string) (uint64, sharded.Cursor) {
		w := modelrig.Must(store.Watch(s.ctx, "", ""))(t)
		defer w.Close()
		modelrig.Must(store.Put(s.ctx, key, ""))(t)
		e := modelrig.Must(w.Next(s.ctx))(t)
		modelrig.Equal(t, e.Key, key)
		return e.Revision, e.Cursor
	}
	open := func() *sharded.Store[string] {
		store := modelrig.Must(sharded.Open[string](s.ctx, s.node(), "store", sharded.WithShards(1)))(t)
		t.Cleanup(func() { _ = store.Close(s.ctx) }) // its node may be gone
		return store
	}
	_, saved := write(open(), "saved")
	goBack := accidents["recovery"].save(s, nil)
	lostRevision, lost := write(open(), "lost")
	goBack()
	store := open()
	modelrig.Is(t, modelrig.Err(store.Watch(s.ctx, "", lost)), sharded.ErrCompacted)
	revision, first := write(store, "first")
	write(store, "second")
	modelrig.Equal(t, revision > lostRevision, true)
	modelrig.Is(t, modelrig.Err(store.Watch(s.ctx, "", lost)), sharded.ErrCompacted)
	for cursor, want := range map[sharded.Cursor]string{saved: "first", first: "second"} {
		w := modelrig.Must(store.Watch(s.ctx, "", cursor))(t)
		modelrig.Equal(t, modelrig.Must(w.Next(s.ctx))(t).Key, want)
		w.Close()
	}

	goBack = accidents["restore as a new cluster"].save(s, nil)
	lostRevision, lost = write(store, "lost")
	goBack()
	store = open()
	revision, _ = write(store, "restored")
	modelrig.Equal(t, revision > lostRevision, true)
	modelrig.Is(t, modelrig.Err(store.Watch(s.ctx, "", lost)), sharded.ErrBadCursor)
}

// A holder that is cut off learns of a deletion only when its own TTL has passed.
func TestNewLockOutwaitsTheOldHolder(t *testing.T) {
	long.Only(t)
	const ttl = 4 * time.Second
	id := copycat.NamedID("lock")
	for name, save := range map[string]func(*scene, []string) func(){
		"re-creation": accidents["re-creation"].save,
		"two re-creations": func(s *scene, names []string) func() {
			recreate := accidents["re-creation"].save(s, names)
			return func() { recreate(); recreate() }
		},
		"restore after a deletion": func(s *scene, _ []string) func() {
			backup := s.backup()
			return func() {
				modelrig.Is(s.t, s.node().DeleteDataStructure(s.ctx, id), nil)
				modelrig.Must(copycat.RestoreStructure(s.ctx, s.node(), bytes.NewReader(backup), id, copycat.RestoreOptions{}))(s.t)
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			s := newScene(t)
			modelrig.Must(s.openLock("lock", ttl).Lock(s.ctx))(t)
			goBack := save(s, []string{"lock"})
			began := time.Now()
			goBack()
			modelrig.Must(s.openLock("lock", time.Second).Lock(s.ctx))(t)
			if took := time.Since(began); took < ttl {
				t.Errorf("the lock was granted after %s", took)
			}
		})
	}
}
