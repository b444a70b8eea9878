package roundtrip

import (
	"bytes"
	"cmp"
	"encoding/json/jsontext"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"sync"
)

// Shape holds the names that a type knows in JSON. It is nil for a type that has no struct to look into:
// a scalar, an interface, or a type with its own encoding.
type Shape struct {
	kind    reflect.Kind
	element *Shape  // of a map, slice or array
	fields  []field // of a struct
}

type field struct {
	name   string // empty for an embedded map or raw value, which takes the members that no other field takes
	tagged bool
	strict bool // the name's case must match
	index  []int
	value  reflect.Type // of a member
	shape  *Shape
}

// label is the field's name in a message.
func (f field) label() string { return cmp.Or(f.name, "*") }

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
			shape.fields[i].shape = shapeOf(f.value, seen)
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
		target := f.Type
		if target.Kind() == reflect.Pointer {
			target = target.Elem()
		}
		name, options := parseTag(f)
		embedsStruct := f.Anonymous && target.Kind() == reflect.Struct
		isEmbedded := name == "" && (embedsStruct || slices.Contains(options, "embed"))
		switch {
		case f.Tag.Get("json") == "-" || !embedsStruct && !f.IsExported():
		case isEmbedded && target.Kind() == reflect.Struct:
			for _, inner := range fieldsOf(target, append(outer, t)) {
				inner.index = slices.Concat(f.Index, inner.index)
				fields = append(fields, inner)
			}
		case isEmbedded && takesAnyMember(target):
			fields = append(fields, field{index: f.Index, value: target.Elem()})
		default:
			strict := slices.Contains(options, "case:strict")
			fields = append(fields, field{name: cmp.Or(name, f.Name), tagged: name != "", strict: strict, index: f.Index, value: f.Type})
		}
	}
	return fields
}

func takesAnyMember(t reflect.Type) bool {
	if t.Kind() != reflect.Map {
		return t == reflect.TypeFor[jsontext.Value]()
	}
	keyHasMethods := marshals(t.Key()) || unmarshals(t.Key())
	return t.Key().Kind() == reflect.String && !keyHasMethods
}

var identifier = regexp.MustCompile(`^[\pL_][\pL\pN_]*`)

// parseTag reads a field's tag. Of a name with a quote or backslash, encoding/json uses only a leading identifier.
func parseTag(f reflect.StructField) (name string, options []string) {
	parts := strings.Split(f.Tag.Get("json"), ",")
	if name = parts[0]; strings.ContainsAny(name, "\"'`\\") {
		name = identifier.FindString(name)
	}
	return name, parts[1:]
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
	folded := -1 // of several names that differ only in case, the decoder takes the first of the least deeply embedded
	for i, f := range s.fields {
		isShallower := folded < 0 || len(f.index) < len(s.fields[folded].index)
		if isShallower && !f.strict && bytes.EqualFold([]byte(f.name), name) {
			folded = i
		}
	}
	if folded >= 0 {
		return folded
	}
	return slices.IndexFunc(s.fields, func(f field) bool { return f.name == "" })
}

// withoutKeys returns the fields in the path of a decoder's error. A key with dots is several steps of that path.
func (s *Shape) withoutKeys(path string) string {
	var names []string
	for step := range strings.SplitSeq(path, ".") {
		if s == nil {
			break
		}
		if s.kind != reflect.Struct {
			s = s.element
		} else if i := s.find([]byte(step), 0); i >= 0 {
			names, s = append(names, s.fields[i].label()), s.fields[i].shape
		}
	}
	return strings.Join(names, ".")
}
