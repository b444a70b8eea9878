package roundtrip

import (
	"reflect"
	"slices"
	"strings"
	"time"
)

// Capture copies a state quickly, and returns a function that does Encode's work on the copy while the state changes.
// It returns nil if a copy might encode or verify differently from the state, which must then be encoded in place.
func (c *StateCodec[S]) Capture(state *S) func() ([]byte, error) {
	detach, ok := detacherOf(reflect.TypeFor[S](), nil)
	if !ok {
		return nil
	}
	copied := *state
	var original memory
	if detach != nil {
		detach(reflect.ValueOf(&copied).Elem(), &original)
	}
	if original.findShared() { // the copy has lost the evidence
		return nil
	}
	return func() ([]byte, error) { return c.Encode(&copied) }
}

// A detacher turns a shallow copy, which has an address, into a deep one. It notes the memory that it replaces.
// Unlike Clone it does not keep shared memory shared, which makes it several times as fast.
type detacher func(v reflect.Value, original *memory)

// detacherOf returns nil if assignment copies a type. It returns false for a type with a lock, an interface or a
// reference that JSON does not follow itself, and for a type that contains itself, whose values may have cycles.
// It also does so for a type with JSON methods, which may share variables with Apply and so must not run beside it.
func detacherOf(t reflect.Type, outer []reflect.Type) (d detacher, ok bool) {
	switch {
	case t == reflect.TypeFor[time.Time]() || t.PkgPath() == "net/netip": // their pointers lead to immutable data, and their methods are safe
		return nil, true
	case slices.Contains(outer, t) || t.PkgPath() == "sync" || t.PkgPath() == "sync/atomic":
		return nil, false
	case t.Kind() != reflect.Pointer && hasJSONMethods(t):
		return nil, false
	}
	switch outer = append(outer, t); t.Kind() {
	case reflect.Struct:
		d, ok = detacherOfFields(t, outer)
	case reflect.Map:
		key, keyOK := detacherOf(t.Key(), outer)
		element, elementOK := detacherOf(t.Elem(), outer)
		d, ok = element.inMap, keyOK && key == nil && elementOK
	case reflect.Slice:
		d, ok = detacherOf(t.Elem(), outer)
		d = d.inSlice
	case reflect.Array:
		if d, ok = detacherOf(t.Elem(), outer); d != nil {
			d = d.inElements
		}
	case reflect.Pointer:
		d, ok = detacherOf(t.Elem(), outer)
		d = d.behindPointer
	default:
		return nil, !refers(t)
	}
	return d, ok
}

// hasJSONMethods reports whether encoding/json may run a type's own code.
func hasJSONMethods(t reflect.Type) bool {
	return marshals(t) || unmarshals(t) || reflect.PointerTo(t).Implements(reflect.TypeFor[interface{ IsZero() bool }]())
}

func detacherOfFields(t reflect.Type, outer []reflect.Type) (detacher, bool) {
	fields, hasReference := make([]detacher, t.NumField()), false
	for f := range t.Fields() {
		d, ok := detacherOf(f.Type, outer)
		isSkipped := !f.IsExported() || strings.HasPrefix(f.Tag.Get("json"), "-")
		if !ok || d != nil && isSkipped {
			return nil, false
		}
		fields[f.Index[0]], hasReference = d, hasReference || d != nil
	}
	if !hasReference {
		return nil, true
	}
	return func(v reflect.Value, original *memory) {
		for i, d := range fields {
			if d != nil {
				d(v.Field(i), original)
			}
		}
	}, true
}

// The following methods detach a container. Their receiver detaches one element, and may be nil.

func (d detacher) inElements(v reflect.Value, original *memory) {
	for i := 0; d != nil && i < v.Len(); i++ {
		d(v.Index(i), original)
	}
}

func (d detacher) inSlice(v reflect.Value, original *memory) {
	if v.Len() == 0 {
		return
	}
	original.claim(v)
	made := reflect.MakeSlice(v.Type(), v.Len(), v.Len())
	reflect.Copy(made, v)
	v.Set(made)
	d.inElements(v, original)
}

func (d detacher) behindPointer(v reflect.Value, original *memory) {
	if v.IsNil() {
		return
	}
	original.claim(v)
	made := reflect.New(v.Type().Elem())
	made.Elem().Set(v.Elem())
	if v.Set(made); d != nil {
		d(made.Elem(), original)
	}
}

func (d detacher) inMap(v reflect.Value, original *memory) {
	if v.IsNil() {
		return
	}
	original.claim(v)
	made := reflect.MakeMapWithSize(v.Type(), v.Len())
	for key, element := range entriesOf(v) {
		if d != nil {
			d(element, original)
		}
		made.SetMapIndex(key, element)
	}
	v.Set(made)
}
