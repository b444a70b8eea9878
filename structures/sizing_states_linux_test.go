package structures_test

import (
	"bytes"
	"encoding/gob"
	"maps"
	"sync/atomic"
	"testing"

	"github.com/copycat-replication/copycat"
	rig "github.com/copycat-replication/copycat/internal/testing/modelrig"
	"github.com/copycat-replication/copycat/structures/kv"
)

const sizedName = "sized"

type sizedItems = map[string]string

// sizedState is a node's copy of a map of strings.
type sizedState struct {
	put   func(sizedItems) error
	count func() int // linearizable
}

// sizedStates has the ways to replicate such a map that the manual gives peaks for.
var sizedStates = map[string]func(*testing.T, copycat.CopyCat) sizedState{
	"map": openSizedMap, "typed": openSizedTyped, "channels": openSizedChannels,
}

func openSizedMap(t *testing.T, cc copycat.CopyCat) sizedState {
	m := rig.Must(kv.Open[string](t.Context(), cc, sizedName))(t)
	return sizedState{
		put: func(items sizedItems) error {
			batch := m.Batch()
			for key, value := range items {
				batch.Put(key, value)
			}
			return rig.Err(batch.Commit(t.Context()))
		},
		count: func() int { return rig.Must(m.View(t.Context()))(t).Len() },
	}
}

func openSizedTyped(t *testing.T, cc copycat.CopyCat) sizedState {
	typed := rig.Must(copycat.TypedMachine[sizedItems, sizedItems, int]{
		Initial: func() sizedItems { return sizedItems{} },
		Apply: func(state *sizedItems, items sizedItems, _ copycat.Commit) int {
			maps.Copy(*state, items)
			return len(*state)
		},
	}.Subscribe(t.Context(), cc, copycat.NamedID(sizedName)))(t)
	return sizedState{
		put: func(items sizedItems) error { return rig.Err(typed.Propose(t.Context(), items)) },
		count: func() (n int) {
			rig.Is(t, typed.View(t.Context(), copycat.Linearizable, func(state sizedItems) { n = len(state) }), nil)
			return n
		},
	}
}

func openSizedChannels(t *testing.T, cc copycat.CopyCat) sizedState {
	encode := func(items sizedItems) ([]byte, error) {
		var b bytes.Buffer
		err := gob.NewEncoder(&b).Encode(items)
		return b.Bytes(), err
	}
	state := sizedItems{}
	ch := rig.Must(copycat.SubscribeToDataStructureWith(t.Context(), cc, copycat.NamedID(sizedName), func() ([]byte, error) { return encode(state) }))(t)
	apply := func(data []byte) (err error) {
		if data == nil {
			if data, err = ch.Snapshot(); err != nil {
				return err
			}
			state = sizedItems{}
		}
		return gob.NewDecoder(bytes.NewReader(data)).Decode(&state) // adds to the map
	}
	var count atomic.Int64
	go func() {
		for change := range ch.Commits() {
			if err := apply(change); err != nil {
				t.Log(err) // the next commit asks for a snapshot again
			}
			count.Store(int64(len(state)))
			ch.Applied()
		}
	}()
	return sizedState{
		put: func(items sizedItems) error {
			change, err := encode(items)
			if err != nil {
				return err
			}
			return ch.Propose(t.Context(), change)
		},
		count: func() int {
			rig.Is(t, ch.ReadBarrier(t.Context()), nil)
			return int(count.Load())
		},
	}
}
