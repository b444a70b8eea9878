package roundtrip

import (
	"encoding/json"
	"reflect"
	"strings"
	"sync"
)

// survives reports, without decoding it, that the JSON of a value of type t passes verify under sameData.
// False means only that verify must decide.
func survives(t reflect.Type, data []byte) bool {
	return !mayHaveReplaced(data) && isPlain(t)
}

// IsPlain reports whether a type is plain. Among other things, no part of it has its own methods for JSON or text.
func IsPlain[T any]() bool { return isPlain(reflect.TypeFor[T]()) }

var plainTypes sync.Map // from reflect.Type to bool

// isPlain reports whether invalid UTF-8 is the only way in which JSON can alter a value of a type.
func isPlain(t reflect.Type) bool {
	plain, ok := plainTypes.Load(t)
	if !ok {
		plain, _ = plainTypes.LoadOrStore(t, plainness{}.of(t))
	}
	return plain.(bool)
}

// plainness holds the verdicts on the parts of one type. In doubt, a type is not plain.
type plainness map[reflect.Type]bool

func (p plainness) of(t reflect.Type) bool {
	if _, seen := p[t]; !seen {
		p[t] = false // a type that contains itself can be nested more deeply than the decoder allows
		p[t] = !marshals(t) && !unmarshals(t) && p.ofKind(t)
	}
	return p[t]
}

func (p plainness) ofKind(t reflect.Type) bool {
	switch t.Kind() {
	case reflect.Bool, reflect.Float32, reflect.Float64: // the encoder refuses NaN and the infinities
		return true
	case reflect.String:
		return t != reflect.TypeFor[json.Number]()
	case reflect.Pointer: // null does not say which of several pointers was nil
		return t.Elem().Kind() != reflect.Pointer && p.of(t.Elem())
	case reflect.Slice, reflect.Array:
		return p.of(t.Elem())
	case reflect.Map:
		isUsualKey := t.Key().Kind() == reflect.String || isInteger(t.Key())
		return isUsualKey && p.of(t.Key()) && p.of(t.Elem())
	case reflect.Struct:
		return p.ofFields(t)
	}
	return isInteger(t)
}

func (p plainness) ofFields(t reflect.Type) bool {
	for f := range t.Fields() {
		_, options, _ := strings.Cut(f.Tag.Get("json"), ",")
		hasUsualOptions := options == "" || options == "omitempty"
		if f.Anonymous || !hasUsualOptions || !p.of(f.Type) {
			return false
		}
	}
	return len(visible(fieldsOf(t, nil))) == t.NumField() // no field is unexported, skipped or hidden
}

func isInteger(t reflect.Type) bool { return reflect.Int <= t.Kind() && t.Kind() <= reflect.Uintptr }
