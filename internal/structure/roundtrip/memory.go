package roundtrip

import (
	"cmp"
	"errors"
	"reflect"
	"slices"
)

var errShared = errors.New("another pointer, map or slice of the state refers to the same memory, and JSON would restore two copies; " +
	"store a key or a clone instead")

// memory finds a byte that two references of a value lead to. A first walk collects what each refers to. If findShared
// then finds such a byte, a second walk stops at its second reference.
type memory struct {
	spans  []span
	shared uintptr // zero in the first walk
	met    bool    // the second walk has passed one reference to shared
}

type span struct{ start, end uintptr }

// claim notes what v refers to. It returns false where the second walk must stop.
func (m *memory) claim(v reflect.Value) bool {
	var size uintptr
	switch kind := v.Kind(); {
	case kind == reflect.Pointer && !v.IsNil():
		size = v.Type().Elem().Size()
	case kind == reflect.Slice:
		size = uintptr(v.Len()) * v.Type().Elem().Size()
	case kind == reflect.Map && !v.IsNil():
		size = 1 // nothing can point into a map
	}
	if size == 0 {
		return true
	}
	s := span{v.Pointer(), v.Pointer() + size}
	if m.shared == 0 {
		m.spans = append(m.spans, s)
	} else if s.start <= m.shared && m.shared < s.end {
		m.met = !m.met
		return m.met
	}
	return true
}

func (m *memory) findShared() bool {
	slices.SortFunc(m.spans, func(a, b span) int { return cmp.Compare(a.start, b.start) })
	for i := 1; i < len(m.spans) && m.shared == 0; i++ {
		if m.spans[i].start < m.spans[i-1].end {
			m.shared = m.spans[i].start
		}
	}
	return m.shared != 0
}
