package hashiraft

import (
	"bytes"
	"errors"
	"fmt"
	"reflect"
	"sync"
	"time"

	"github.com/hashicorp/raft"
)

// The terms of structures that no import has created. They record how the base was made in the header of
// version 1, and stored structures keep the numbers of their logs by them.
const (
	// legacyTerm is that of builds up to 1ee76937. Indexes start at 1 even after a preloaded FSM.
	legacyTerm = 1
	// emptyTerm follows an empty FSM. Indexes start at 1.
	emptyTerm = 2
	// preloadedTerm follows an FSM that may hold an index and a term, which the new ones must exceed.
	preloadedTerm = 1 << 40
)

// firstHeader returns the header of a new structure. Microseconds exceed any index that hashicorp/raft has
// reached, and also those of an earlier structure from which the FSM was loaded. They fit a float64.
func firstHeader(empty bool) header {
	if empty {
		return header{Term: emptyTerm}
	}
	return header{Offset: uint64(max(time.Now().UnixMicro(), 1<<48)), Term: preloadedTerm}
}

// isImport reports whether an import has created the structure.
func (h header) isImport() bool { return h.Offset != 0 && h.Term != preloadedTerm }

// isInitial reports whether the state is that of the creator's FSM, and need not be restored into an equal one.
func (h header) isInitial() bool { return h.Applied == 0 && h.Term != legacyTerm }

// isEmpty reports whether an FSM or a snapshot visibly holds nothing: it has data fields, and all that they
// lead to is zero or has no elements. The interfaces offer no way to ask. Anything else, even a logger,
// makes it false, which is the safe answer.
func isEmpty[T any](v T) bool {
	s := emptiness{seen: map[uintptr]bool{}}
	return s.visit(reflect.ValueOf(v)) && s.hasFields
}

type emptiness struct {
	seen      map[uintptr]bool
	hasFields bool // without any, the state is elsewhere
}

func (s *emptiness) visit(v reflect.Value) bool {
	switch v.Kind() {
	case reflect.Invalid:
		return true
	case reflect.Pointer:
		if s.seen[v.Pointer()] { // perhaps a cycle
			return v.IsNil()
		}
		s.seen[v.Pointer()] = true
		return s.visit(v.Elem())
	case reflect.Interface:
		return s.visit(v.Elem())
	case reflect.Struct:
		if t := v.Type(); t == reflect.TypeFor[sync.Mutex]() || t == reflect.TypeFor[sync.RWMutex]() {
			return true // the FSM's readers may be using it
		}
		for i := range v.NumField() {
			if !s.visit(v.Field(i)) {
				return false
			}
		}
		return true
	case reflect.Map, reflect.Slice:
		s.hasFields = true
		return v.Len() == 0
	}
	s.hasFields = true
	return v.IsZero()
}

// snapshotUnused is fsm.Snapshot for an FSM that has applied nothing. hashicorp/raft never asks for that, so
// the FSM may not expect it, and a panic becomes an error.
func snapshotUnused(fsm raft.FSM) (_ raft.FSMSnapshot, err error) {
	defer func() {
		if p := recover(); p != nil {
			err = fmt.Errorf("panic: %v", p)
		}
	}()
	return fsm.Snapshot()
}

// holds reports whether an FSM that has applied nothing already has the initial state that h and data describe.
func holds(fsm raft.FSM, h header, data []byte) (same bool) {
	if h.Term == emptyTerm && isEmpty(fsm) {
		return true
	}
	defer func() { _ = recover() }() // see snapshotUnused; the result is then false
	snapshot, err := fsm.Snapshot()
	if err != nil {
		return false
	}
	defer snapshot.Release()
	if h.Term == emptyTerm && isEmpty(snapshot) {
		return true
	}
	expected := &comparison{rest: data}
	s := newSink(expected, h)
	return snapshot.Persist(s) == nil && s.err == nil && !s.canceled && len(expected.rest) == 0
}

var errDiffers = errors.New("the snapshot is not needed")

// comparison is a writer that fails at the first byte that it does not expect.
type comparison struct{ rest []byte }

func (c *comparison) Write(p []byte) (int, error) {
	var same bool
	if c.rest, same = bytes.CutPrefix(c.rest, p); !same {
		return 0, errDiffers
	}
	return len(p), nil
}
