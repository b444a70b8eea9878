package roundtrip

import (
	"reflect"
	"time"
)

// timePlace says where in a decoded value a walk is.
type timePlace struct {
	owner reflect.Value // the innermost value that decodes itself, other than a time.Time; invalid if there is none
	field timeField
}

// timeField identifies the times that the methods of one type treat alike.
type timeField struct {
	owner  reflect.Type
	holder reflect.Type // the innermost struct within the owner, or nil
	index  int          // of its field
	isKey  bool         // of a map
}

// timeWalk is one walk over the times in a decoded value.
type timeWalk struct {
	visit    func(*time.Time, timePlace) (changed bool)
	followed map[reference]bool // within types that decode themselves, which can build cycles
}

// walkTimes calls visit for the times in v, which has an address. It may visit a key of a map again after changing it.
func walkTimes(v reflect.Value, visit func(*time.Time, timePlace) (changed bool)) {
	timeWalk{visit, make(map[reference]bool)}.walk(v, timePlace{})
}

// walk reports whether it has changed v. It leaves alone what an unexported pointer or interface leads to,
// except a time, because other values may share that.
func (w timeWalk) walk(v reflect.Value, at timePlace) (changed bool) {
	t := describe(v.Type())
	if t.decodes && v.Type() != reflect.TypeFor[time.Time]() {
		at = timePlace{v, timeField{owner: v.Type()}}
	}
	if mayHoldTime := t.holdsTime || at.owner.IsValid() && t.holdsInterface; !mayHoldTime {
		return false
	}
	if t.isTime {
		return w.visit(timeAt(v), at)
	}
	switch v.Kind() {
	case reflect.Struct:
		for i := range v.NumField() {
			at.field.holder, at.field.index = v.Type(), i
			changed = w.walk(v.Field(i), at) || changed
		}
	case reflect.Slice, reflect.Array:
		for i := range v.Len() {
			changed = w.walk(v.Index(i), at) || changed
		}
	case reflect.Pointer:
		isOwned := v.CanSet() || isTime(v.Type().Elem())
		return isOwned && w.enter(v, at) && w.walk(v.Elem(), at)
	case reflect.Interface:
		if v.CanSet() && !v.IsNil() {
			content := addressable(v.Elem())
			if changed = w.walk(content, at); changed {
				v.Set(content)
			}
		}
	case reflect.Map:
		return w.enter(v, at) && w.walkMap(exposed(v), at)
	}
	return changed
}

func (w timeWalk) enter(v reflect.Value, at timePlace) bool {
	if v.IsNil() || w.followed[referenceOf(v)] {
		return false
	}
	if at.owner.IsValid() {
		w.followed[referenceOf(v)] = true
	}
	return true
}

func (w timeWalk) walkMap(m reflect.Value, at timePlace) (changed bool) {
	atKey := at
	atKey.field.isKey = true
	for oldKey, oldValue := range m.Seq2() {
		key, value := addressable(oldKey), addressable(oldValue)
		isNewKey, isNewValue := w.walk(key, atKey), w.walk(value, at)
		if isNewKey {
			m.SetMapIndex(oldKey, reflect.Value{})
		}
		if isNewKey || isNewValue {
			m.SetMapIndex(key, value)
			changed = true
		}
	}
	return changed
}
