package shard

import (
	"bytes"
	"maps"
	"slices"
	"testing"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/structure/shardset"
	"github.com/copycat-replication/copycat/internal/testing/modelrig"
	"github.com/copycat-replication/copycat/raftgroup"
	"github.com/copycat-replication/copycat/raftgroup/api"
	"github.com/copycat-replication/copycat/structures/internal/base"
)

// copyInto gives a restored world the present state of one shard, and returns what a backup sees of it.
func (w *world) copyInto(restored *world, index int) *shardset.Group {
	var state bytes.Buffer
	modelrig.Is(w.t, modelrig.Must(base.NewReplica(Format, w.machines[index]).Capture())(w.t)(&state), nil)
	subject, twin := base.NewReplica(Format, restored.machines[index]), base.NewReplica(Format, New(uint32(index), initialShards))
	modelrig.Is(w.t, subject.Restore(bytes.NewReader(state.Bytes())), nil)
	modelrig.Is(w.t, twin.Restore(bytes.NewReader(state.Bytes())), nil)
	restored.drivers[index] = modelrig.NewDriver[Outcome](w.t, 0, subject, twin)
	export := modelrig.Must(raftgroup.SnapshotExport(api.Options{}, &state, int64(state.Len())))(w.t)
	return modelrig.Must(shardset.Scan(export, id.Structure{}, shardset.DepthAll))(w.t)
}

// Shards are copied while keys move. In order, that is always whole. In any order, a backup that verifies is.
func TestReconcile(t *testing.T) {
	modelrig.Seeds(t, func(t *testing.T, seed uint64) {
		for round := range uint64(8) {
			w, restored := newWorld(t, seed<<8+round), newWorld(t, seed)
			for range 40 {
				w.write()
			}
			restored.entries = maps.Clone(w.entries)
			store := shardset.NewStore(&shardset.Group{Map: shardset.Map{Initial: initialShards, Settled: initialShards, Target: finalShards}}, nil)
			inOrder, order := round%2 == 0, w.Perm(finalShards)
			for i, index := range order {
				for range w.IntN(25) {
					if w.settled < finalShards {
						w.move()
					}
				}
				if inOrder {
					index = i
				}
				if !inOrder || index < int(store.Needed()) {
					store.Shards[index] = w.copyInto(restored, index)
				}
			}
			if !inOrder {
				store.Map.Settled = finalShards
			}
			if err := store.Check(); err != nil {
				modelrig.Equal(t, inOrder, false)
				continue
			}
			for _, step := range Reconcile(restored.heads(), initialShards) {
				restored.apply(step)
				restored.apply(step)
			}
			for restored.settled < finalShards && !slices.ContainsFunc(restored.machines[:restored.settled], func(m *Machine) bool { return m.progress.Layout == restored.settled }) {
				restored.settled++
			}
			for restored.check(); restored.settled < finalShards; {
				restored.move()
			}
			restored.check()
		}
	})
}
