package roundtrip

import (
	"encoding/json"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"sync"
)

// StateCodec is the JSON codec of a state, where even a conversion would make a restored copy behave differently.
//
// A map that the initial state has, and that a snapshot does not mention, was added to the program since. It is restored
// with its initial entries. That suits a program that writes into the map, and one that would fill it if it were nil.
// To keep that exact, a snapshot mentions each of those maps, even with omitempty. Older releases have not done that,
// so a map that its tag can omit is restored empty: the program may have deleted all its entries.
// A map tagged `json:"-"` stays nil, which is how a program knows that it must rebuild it.
type StateCodec[S any] struct {
	initial func() S
	made    func(field string)
	maps    []mapField
}

// mapField is the way to a map through nested structs.
type mapField struct {
	names []string
	index []int
	// omissible is the number of names up to the innermost field that its tag can omit, or 0 if there is none.
	omissible int
}

// NewStateCodec returns the codec of the states that begin as a result of initial. Decode calls made for each map that it makes.
func NewStateCodec[S any](initial func() S, made func(field string)) *StateCodec[S] {
	return &StateCodec[S]{initial: initial, made: made, maps: mapsIn(reflect.ValueOf(new(initial())).Elem(), ShapeOf[S](), nil)}
}

// mapsIn lists the maps of a struct that are not nil.
func mapsIn(v reflect.Value, shape *Shape, outer []*Shape) (found []mapField) {
	if shape == nil || slices.Contains(outer, shape) {
		return nil
	}
	for _, f := range shape.fields {
		value := fieldAt(v, f.index)
		var within []mapField
		if value.Kind() == reflect.Map && !value.IsNil() {
			within = []mapField{{}}
		} else if reflect.Indirect(value).Kind() == reflect.Struct {
			within = mapsIn(value, f.shape, append(outer, shape))
		}
		for _, m := range within {
			m.names, m.index = slices.Insert(m.names, 0, f.name), slices.Concat(f.index, m.index)
			if m.omissible > 0 || isOmissible(reflect.Indirect(v).Type().FieldByIndex(f.index)) {
				m.omissible++
			}
			found = append(found, m)
		}
	}
	return found
}

// isOmissible reports whether JSON can leave out a field that is an empty map, or a struct around one.
func isOmissible(f reflect.StructField) bool {
	options := strings.Split(f.Tag.Get("json"), ",")[1:]
	return slices.Contains(options, "omitzero") || f.Type.Kind() == reflect.Map && slices.Contains(options, "omitempty")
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
	initial := sync.OnceValue(func() reflect.Value { return reflect.ValueOf(new(c.initial())).Elem() })
	for _, m := range c.maps {
		v, omitted := m.omittedFrom(data, reflect.ValueOf(&state).Elem())
		if !omitted {
			continue
		}
		v.Set(reflect.MakeMap(v.Type()))
		if mayBeEmptied := m.omissible > 0 && !hasMember(data, m.names[:m.omissible]); !mayBeEmptied {
			copyEntries(v, fieldAt(initial(), m.index))
		}
		c.made(strings.Join(m.names, "."))
	}
	return state, nil
}

// copyEntries copies a map, which may be the zero Value. The initial state may share its map with a variable of the program.
func copyEntries(to, from reflect.Value) {
	if from.IsValid() {
		for key, value := range from.Seq2() {
			to.SetMapIndex(key, value)
		}
	}
}
