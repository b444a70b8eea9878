package roundtrip

import (
	"fmt"
	"reflect"
	"slices"
	"strings"
)

// StateCodec is the JSON codec of a state, where even a conversion would make a restored copy behave differently.
//
// A map that the initial state has, and that a snapshot does not mention, was added to the program since. It is restored
// empty if the initial one is empty, and otherwise the snapshot is refused. So a snapshot mentions each of those maps, even
// with omitempty, unless both are empty: an older program must find no trace of a new map that is still unused.
// A map tagged `json:"-"` stays nil, which is how a program knows that it must rebuild it.
type StateCodec[S any] struct{ maps []mapField }

// mapField is the way to a map through nested structs.
type mapField struct {
	names  []string
	index  []int
	filled bool // the initial map has entries, and is not embedded
}

// isEmbedded reports whether the map's entries are members of its struct. JSON has no name by which to mention it.
func (m mapField) isEmbedded() bool { return m.names[len(m.names)-1] == "" }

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
		var within []mapField
		if value.Kind() == reflect.Map && !value.IsNil() {
			within = []mapField{{filled: value.Len() > 0 && f.name != ""}}
		} else if reflect.Indirect(value).Kind() == reflect.Struct {
			within = mapsIn(value, f.shape, append(outer, shape))
		}
		for _, m := range within {
			m.names, m.index = slices.Insert(m.names, 0, f.name), slices.Concat(f.index, m.index)
			found = append(found, m)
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
func (c *StateCodec[S]) Encode(state *S) ([]byte, error) {
	data, err := c.EncodeUnchecked(state)
	if err != nil {
		return nil, err
	}
	for _, m := range c.maps {
		v, omitted := m.omittedFrom(data, reflect.ValueOf(state).Elem())
		differsFromInitial := omitted && (m.filled || v.IsNil())
		if differsFromInitial && !m.isEmbedded() {
			data = m.appendTo(data, v)
		}
	}
	return verify(state, data, sameState, c.unmarshal)
}

// EncodeUnchecked returns the JSON of a state, even if that would alter it.
func (c *StateCodec[S]) EncodeUnchecked(state *S) ([]byte, error) {
	data, err := encode(state)
	if err != nil {
		return nil, blame(state, err)
	}
	return data, nil
}

// appendTo adds an empty map to the JSON of a state. The name of an outer struct may then occur twice, and decoding merges the two.
func (m mapField) appendTo(data []byte, v reflect.Value) []byte {
	object, err := encode(v.Addr().Interface())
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
func (c *StateCodec[S]) Decode(data []byte) (state S, err error) {
	err = c.unmarshal(data, &state)
	return state, err
}

func (c *StateCodec[S]) unmarshal(data []byte, state *S) error {
	if err := Unmarshal(data, state); err != nil {
		return err
	}
	for _, m := range c.maps {
		if v, omitted := m.omittedFrom(data, reflect.ValueOf(state).Elem()); omitted && m.filled {
			return fmt.Errorf("the snapshot lacks the map %q, and the entries that Initial gives it could rewrite history; %s",
				strings.Join(m.names, "."), newMapRemedy)
		} else if omitted {
			v.Set(reflect.MakeMap(v.Type()))
		}
	}
	return nil
}

const newMapRemedy = "if the map is new, make it empty in Initial, and set its entries with a change; " +
	"if it was added under an earlier release of CopyCat, you may have to leave it out of Initial instead: " +
	"see changelog/upgrading.md#a-map-that-was-added-to-a-typedmachine"
