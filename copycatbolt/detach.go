package copycatbolt

import (
	"reflect"
	"strings"
	"time"
	"unsafe"

	bolt "go.etcd.io/bbolt"
)

// detach replaces each slice and string in *value that points into the database's memory map by a copy. bbolt reuses
// those pages after the transaction. All else stays as it is, so that errors keep their identity.
func detach[T any](tx *bolt.Tx, value *T) {
	newDetacher(tx).visit(reflect.ValueOf(value).Elem())
}

func newDetacher(tx *bolt.Tx) *detacher {
	return &detacher{start: tx.DB().Info().Data, size: uintptr(tx.Size())}
}

type detacher struct {
	start, size uintptr // of the mapped pages
	seen        map[reference]bool
}

// reference identifies the target of a pointer, map or slice.
type reference struct {
	address uintptr
	length  int
	of      reflect.Type
}

// visit takes an addressable value, and reports whether it has changed the value's own memory.
func (d *detacher) visit(v reflect.Value) (changed bool) {
	if !mayRefer(v.Type()) {
		return false
	}
	if isUnexported := !v.CanSet(); isUnexported {
		v = reflect.NewAt(v.Type(), unsafe.Pointer(v.UnsafeAddr())).Elem()
	}
	switch v.Kind() {
	case reflect.String:
		if changed = d.isMapped(v); changed {
			v.SetString(strings.Clone(v.String()))
		}
	case reflect.Slice:
		if changed = d.isMapped(v); changed {
			v.Set(reflect.AppendSlice(reflect.MakeSlice(v.Type(), 0, v.Len()), v))
		} else if mayRefer(v.Type().Elem()) && d.isNew(v, v.Len()) {
			d.visitElements(v)
		}
	case reflect.Array:
		return d.visitElements(v)
	case reflect.Struct:
		for i := range v.NumField() {
			changed = d.visit(v.Field(i)) || changed
		}
	case reflect.Pointer:
		if !v.IsNil() && d.isNew(v, 0) {
			d.visit(v.Elem())
		}
	case reflect.Interface:
		if !v.IsNil() {
			changed = d.visitCopy(v.Elem(), v.Set)
		}
	case reflect.Map:
		if !v.IsNil() && d.isNew(v, 0) {
			d.visitMap(v)
		}
	}
	return changed
}

func (d *detacher) visitElements(v reflect.Value) (changed bool) {
	for i := range v.Len() {
		changed = d.visit(v.Index(i)) || changed
	}
	return changed
}

func (d *detacher) visitMap(m reflect.Value) {
	for _, key := range m.MapKeys() {
		value := m.MapIndex(key)
		if !value.IsValid() {
			continue // the key is NaN
		}
		d.visitCopy(key, func(detached reflect.Value) {
			m.SetMapIndex(key, reflect.Value{})
			m.SetMapIndex(detached, value)
			key = detached
		})
		d.visitCopy(value, func(detached reflect.Value) { m.SetMapIndex(key, detached) })
	}
}

// visitCopy visits a value that is not addressable, and calls store if it must be replaced.
func (d *detacher) visitCopy(v reflect.Value, store func(reflect.Value)) (changed bool) {
	copied := reflect.New(v.Type()).Elem()
	copied.Set(v)
	if changed = d.visit(copied); changed {
		store(copied)
	}
	return changed
}

func (d *detacher) isMapped(v reflect.Value) bool {
	return uintptr(v.UnsafePointer())-d.start <= d.size
}

func (d *detacher) isNew(v reflect.Value, length int) bool {
	r := reference{address: v.Pointer(), length: length, of: v.Type()}
	if d.seen[r] {
		return false
	}
	if d.seen == nil {
		d.seen = make(map[reference]bool)
	}
	d.seen[r] = true
	return true
}

// mayRefer reports whether a value of a type needs a visit. A time's location is shared, and may be initialized concurrently.
func mayRefer(t reflect.Type) bool {
	switch t.Kind() {
	case reflect.String, reflect.Slice, reflect.Pointer, reflect.Interface, reflect.Map:
		return true
	case reflect.Array:
		return mayRefer(t.Elem())
	case reflect.Struct:
		return t != reflect.TypeFor[time.Time]()
	}
	return false
}
