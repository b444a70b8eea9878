package roundtrip

import (
	"fmt"
	"iter"
	"reflect"
	"strings"
)

// maxBlameDepth ends the search in a cycle.
const maxBlameDepth = 16

// blame adds the field's name to an error of the encoder or the decoder, which name only types. It takes a pointer to the value,
// and descends into the first part that also fails alone.
func blame(pointer any, err error) error {
	v := reflect.ValueOf(pointer).Elem()
	return fmt.Errorf("(%v)%s: %w", v.Type(), failingPath(v, maxBlameDepth), err)
}

func failingPath(v reflect.Value, depth int) string {
	t := describe(v.Type())
	if t.encodes || t.decodes {
		for _, f := range t.fields {
			if embedsDecoder(f) && f.Type.Kind() == reflect.Pointer { // the decoder calls its method while it is nil
				return "." + f.Name + " (an embedded pointer that encodes itself; give the field a name)"
			}
		}
		return ""
	}
	for step, part := range encodedParts(t, v) {
		if depth > 0 && part.CanInterface() && failsAlone(part) {
			return step + failingPath(part, depth-1)
		}
	}
	return ""
}

func failsAlone(v reflect.Value) bool {
	value := v.Interface()
	if v.CanAddr() {
		value = v.Addr().Interface()
	}
	data, err := encode(value)
	return err != nil || decode(data, reflect.New(v.Type()).Interface()) != nil || replacesBytes(value, data)
}

// encodedParts yields the parts of a value that the encoder visits, each with its step of a path.
func encodedParts(t *typeInfo, v reflect.Value) iter.Seq2[string, reflect.Value] {
	return func(yield func(string, reflect.Value) bool) {
		switch v.Kind() {
		case reflect.Pointer:
			if !v.IsNil() {
				yield("", v.Elem())
			}
		case reflect.Struct:
			for _, member := range t.members {
				f, part := v.Type().FieldByIndex(member.index), fieldAt(v, member.index)
				isOmitted := !part.IsValid() || part.IsZero() && strings.Contains(f.Tag.Get("json"), ",omitzero")
				if !isOmitted && !yield("."+f.Name, part) {
					return
				}
			}
		case reflect.Slice, reflect.Array:
			for i := range v.Len() {
				if !yield(indexStep(i), v.Index(i)) {
					return
				}
			}
		case reflect.Map:
			for key, value := range v.Seq2() {
				if !yield(keyStep(key), value) {
					return
				}
			}
		}
	}
}
