package roundtrip

import (
	"encoding/json"
	"fmt"
	"reflect"
	"slices"
)

// StateCodec is the JSON codec of a state, where even a conversion would make a restored copy behave differently.
//
// A map that the initial state has, and that a snapshot does not mention, was added to the program since. It is restored
// empty instead of nil. To keep that exact, a snapshot mentions each of those maps, even with omitempty.
// A map tagged `json:"-"` stays nil, which is how a program knows that it must rebuild it.
type StateCodec[S any] struct{ maps []mapField }

// mapField is the way to a map through nested structs.
type mapField struct {
	names []string
	index []int
}

// NewStateCodec returns the codec of the states that begin as initial.
func NewStateCodec[S any](initial S) *StateCodec[S] {
	return &StateCodec[S]{maps: mapsIn(reflect.ValueOf(&initial).Elem(), ShapeOf[S](), nil)}
}

// mapsIn lists the maps of a struct that are not nil.
func mapsIn(v reflect.Value, shape *Shape, outer []*Shape) (found []mapField) {
	if shape == nil || slices.Contains(outer, shape) {
		return nil
	}
	for _, f := range shape.fields {
		value := fieldAt(v, f.index)
		if value.Kind() == reflect.Map && !value.IsNil() {
			found = append(found, mapField{[]string{f.name}, f.index})
		} else if reflect.Indirect(value).Kind() == reflect.Struct {
			for _, inner := range mapsIn(value, f.shape, append(outer, shape)) {
				found = append(found, mapField{slices.Insert(inner.names, 0, f.name), slices.Concat(f.index, inner.index)})
			}
		}
	}
	return found
}

// fieldAt returns a nested field, or the zero Value if a pointer on the way is nil.
func fieldAt(v reflect.Value, index []int) reflect.Value {
	for _, i := range index {
		if v = reflect.Indirect(v); v.Kind() != reflect.Struct {
			return reflect.Value{}
		}
		v = v.Field(i)
	}
	return v
}

// omittedFrom returns the map of a state, if it is empty and the state's JSON does not mention it.
func (m mapField) omittedFrom(data []byte, state reflect.Value) (reflect.Value, bool) {
	v := fieldAt(state, m.index)
	return v, v.CanSet() && v.Len() == 0 && !hasMember(data, m.names)
}

// Encode returns the JSON of a state, or an error that names the part that JSON would alter.
func (c *StateCodec[S]) Encode(state S) ([]byte, error) {
	data, err := json.Marshal(&state)
	if err != nil {
		return nil, err
	}
	for _, m := range c.maps {
		if v, omitted := m.omittedFrom(data, reflect.ValueOf(&state).Elem()); omitted {
			data = m.appendTo(data, v)
		}
	}
	return verify(&state, data, SameState)
}

// appendTo adds an empty map to the JSON of a state. The name of an outer struct may then occur twice, and decoding merges the two.
func (m mapField) appendTo(data []byte, v reflect.Value) []byte {
	object, err := json.Marshal(v.Addr().Interface())
	if err != nil {
		return data // the map's own MarshalJSON cannot encode an empty one
	}
	for _, name := range slices.Backward(m.names) {
		object = fmt.Appendf(nil, `{"%s":%s}`, name, object) // a field's name needs no escaping
	}
	if string(data) == "{}" {
		return object
	}
	data[len(data)-1] = ','
	return append(data, object[1:]...)
}

// Decode reverses Encode.
func (c *StateCodec[S]) Decode(data []byte) (S, error) {
	var state, zero S
	if err := json.Unmarshal(data, &state); err != nil {
		return zero, err
	}
	for _, m := range c.maps {
		if v, omitted := m.omittedFrom(data, reflect.ValueOf(&state).Elem()); omitted {
			v.Set(reflect.MakeMap(v.Type()))
		}
	}
	return state, nil
}
