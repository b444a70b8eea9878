package roundtrip

import (
	"bytes"
	"cmp"
	"reflect"
	"slices"
	"strings"
	"sync"
	"unicode"
)

// Shape holds the names that a type knows in JSON. It is nil for a type that has no struct to look into:
// a scalar, an interface, or a type with its own encoding.
type Shape struct {
	kind    reflect.Kind
	element *Shape  // of a map, slice or array
	fields  []field // of a struct
}

type field struct {
	name   string
	tagged bool
	index  []int
	shape  *Shape
}

var shapes sync.Map // from reflect.Type to *Shape

// ShapeOf returns the shape of T.
func ShapeOf[T any]() *Shape {
	t := reflect.TypeFor[T]()
	shape, ok := shapes.Load(t)
	if !ok {
		shape, _ = shapes.LoadOrStore(t, shapeOf(t, make(map[reflect.Type]*Shape)))
	}
	return shape.(*Shape)
}

func shapeOf(t reflect.Type, seen map[reflect.Type]*Shape) *Shape {
	if shape, ok := seen[t]; ok || unmarshals(t) || marshals(t) {
		return shape
	}
	shape := &Shape{kind: t.Kind()}
	switch t.Kind() {
	case reflect.Pointer:
		if t.Elem() != t {
			return shapeOf(t.Elem(), seen)
		}
	case reflect.Map, reflect.Slice, reflect.Array:
		seen[t] = shape
		if shape.element = shapeOf(t.Elem(), seen); shape.element == nil {
			seen[t] = nil
		}
	case reflect.Struct:
		seen[t], shape.fields = shape, visible(fieldsOf(t, nil))
		for i, f := range shape.fields {
			shape.fields[i].shape = shapeOf(t.FieldByIndex(f.index).Type, seen)
		}
	}
	return seen[t]
}

// fieldsOf lists a struct's fields under their names in JSON, with those of embedded structs.
func fieldsOf(t reflect.Type, outer []reflect.Type) (fields []field) {
	if slices.Contains(outer, t) {
		return nil
	}
	for f := range t.Fields() {
		target, name := f.Type, taggedName(f)
		if target.Kind() == reflect.Pointer {
			target = target.Elem()
		}
		switch embedsStruct := f.Anonymous && target.Kind() == reflect.Struct; {
		case f.Tag.Get("json") == "-":
		case embedsStruct && name == "":
			for _, inner := range fieldsOf(target, append(outer, t)) {
				inner.index = slices.Concat(f.Index, inner.index)
				fields = append(fields, inner)
			}
		case embedsStruct || f.IsExported():
			fields = append(fields, field{name: cmp.Or(name, f.Name), tagged: name != "", index: f.Index})
		}
	}
	return fields
}

// taggedName returns the name in a field's tag, or "" if encoding/json does not use it.
func taggedName(f reflect.StructField) string {
	name, _, _ := strings.Cut(f.Tag.Get("json"), ",")
	for _, r := range name {
		isPlain := r >= ' ' && r <= '~' && !strings.ContainsRune("\"'`\\", r)
		if !isPlain && !unicode.In(r, unicode.Letter, unicode.Digit) {
			return ""
		}
	}
	return name
}

// visible drops the fields that another field of the same name hides, by the rules of encoding/json.
func visible(all []field) []field {
	return slices.DeleteFunc(slices.Clone(all), func(f field) bool {
		return slices.ContainsFunc(all, func(other field) bool {
			isRival := other.name == f.name && !slices.Equal(other.index, f.index)
			winsByTag := len(f.index) == len(other.index) && f.tagged && !other.tagged
			return isRival && len(f.index) >= len(other.index) && !winsByTag
		})
	})
}

// find returns the position of the field that a member decodes into, or -1. Members usually come in the order of
// the fields, so the search begins at a position.
func (s *Shape) find(name []byte, from int) int {
	for i := from; i < len(s.fields); i++ {
		if s.fields[i].name == string(name) {
			return i
		}
	}
	if from > 0 {
		return s.find(name, 0)
	}
	return slices.IndexFunc(s.fields, func(f field) bool { return bytes.EqualFold([]byte(f.name), name) })
}
