package roundtrip

import (
	"bytes"
	"cmp"
	"encoding"
	"encoding/json"
	"encoding/json/jsontext"
	jsonv2 "encoding/json/v2"
	"errors"
	"io"
	"iter"
	"reflect"
	"strings"
	"unicode/utf8"
)

// replacement is the character that encoding/json writes for a byte of invalid UTF-8.
const replacement = "\ufffd"

func mayHaveReplaced(data []byte) bool { return bytes.Contains(data, []byte(replacement)) }

// SameJSON compares two encodings, of which one may be stored. Go 1.26 has written the replacement as an escape sequence.
func SameJSON(a, b []byte) bool {
	unescape := func(data []byte) []byte { return bytes.ReplaceAll(data, []byte(`\ufffd`), []byte(replacement)) }
	return bytes.Equal(unescape(a), unescape(b))
}

// replacesBytes reports whether the JSON of a value has replaced a byte, also within a type that encodes itself.
func replacesBytes[T any](value *T, data []byte) bool {
	return mayHaveReplaced(data) && jsonv2.MarshalWrite(io.Discard, value, refuseReplacing) != nil
}

// refuseReplacing makes the encoder fail where encoding/json replaces a byte. A type's own method may have called json.Marshal too.
var refuseReplacing = jsonv2.JoinOptions(json.DefaultOptionsV1(), jsontext.AllowInvalidUTF8(false), jsonv2.WithMarshalers(jsonv2.JoinMarshalers(
	jsonv2.MarshalFunc(func(m json.Marshaler) ([]byte, error) {
		// The encoder keeps this method's bytes, even invalid ones, so it gets a stand-in that is also valid as a map's key.
		return []byte(`""`), checkMethod(reflect.ValueOf(m), m.MarshalJSON)
	}),
	jsonv2.MarshalToFunc(func(_ *jsontext.Encoder, m encoding.TextMarshaler) error {
		return cmp.Or(checkMethod(reflect.ValueOf(m), m.MarshalText), errors.ErrUnsupported) // the encoder then goes on as usual
	}),
)))

// checkMethod refuses a value that has an invalid string, if the JSON from its method has that string with the replacement.
func checkMethod(value reflect.Value, marshal func() ([]byte, error)) error {
	data, err := marshal()
	if err != nil || !mayHaveReplaced(data) {
		return nil
	}
	written := make(map[string]bool)
	tokens := jsontext.NewDecoder(bytes.NewBuffer(data), json.DefaultOptionsV1())
	for token, err := tokens.ReadToken(); err == nil; token, err = tokens.ReadToken() {
		if text := token.String(); strings.Contains(text, replacement) {
			written[text] = true
		}
	}
	for text := range stringsIn(value) {
		if !utf8.ValidString(text) && written[string([]rune(text))] {
			return errUTF8
		}
	}
	return nil
}

// stringsIn yields the strings that a value owns. It leaves out what other goroutines may be changing: fields tagged json:"-",
// whatever an unexported pointer refers to, and the unexported fields of a struct with a lock.
func stringsIn(root reflect.Value) iter.Seq[string] {
	return func(yield func(string) bool) {
		seen := make(map[reference]bool)
		for todo := []reflect.Value{root}; len(todo) > 0; {
			v := todo[len(todo)-1]
			todo = todo[:len(todo)-1]
			switch v.Kind() {
			case reflect.String:
				if !yield(v.String()) {
					return
				}
			case reflect.Pointer, reflect.Map, reflect.Slice:
				if r := (reference{v.Pointer(), v.Type()}); !seen[r] {
					seen[r], todo = true, appendParts(todo, v)
				}
			default:
				todo = appendParts(todo, v)
			}
		}
	}
}

type reference struct {
	address uintptr
	to      reflect.Type
}

func appendParts(parts []reflect.Value, v reflect.Value) []reflect.Value {
	switch v.Kind() {
	case reflect.Pointer, reflect.Interface:
		if isExported := v.CanInterface(); isExported || v.Kind() == reflect.Interface {
			parts = append(parts, v.Elem())
		}
	case reflect.Struct:
		info := describe(v.Type())
		for _, f := range info.fields {
			if f.IsExported() || !info.hasLock {
				parts = append(parts, v.FieldByIndex(f.Index))
			}
		}
	case reflect.Map, reflect.Slice, reflect.Array:
		if v.Kind() != reflect.Map && isInteger(v.Type().Elem()) {
			break // a large []byte would fill the list
		}
		for key, element := range v.Seq2() {
			parts = append(parts, key, element)
		}
	}
	return parts
}
