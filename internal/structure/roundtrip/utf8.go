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
func replacesBytes(value any, data []byte) bool {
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
	// The encoder calls no method with a pointer receiver on a map's value, so such a method need not work there.
	defer func() { _ = recover() }()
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
	for text := range stringsIn(value, partsPerByte*len(data)) {
		if !utf8.ValidString(text) && written[string([]rune(text))] {
			return errUTF8
		}
	}
	return nil
}

// partsPerByte bounds a search by the size of the JSON, because many values may share data that they do not encode.
const partsPerByte = 4

// stringsIn yields the strings among the first parts of a value.
func stringsIn(pointer reflect.Value, limit int) iter.Seq[string] {
	return func(yield func(string) bool) {
		parts := []reflect.Value{pointer.Elem()}
		for i := 0; i < len(parts); i++ {
			if parts[i].Kind() != reflect.String {
				parts = appendParts(parts, parts[i], limit)
			} else if !yield(parts[i].String()) {
				return
			}
		}
	}
}

// appendParts leaves out what other goroutines may be changing, because a race on a map ends the process:
// anything but a string behind a pointer, a struct with a lock, and an unexported map beside other fields.
func appendParts(parts []reflect.Value, v reflect.Value, limit int) []reflect.Value {
	switch v.Kind() {
	case reflect.Pointer, reflect.Interface:
		if v.Kind() == reflect.Interface || v.Elem().Kind() == reflect.String {
			parts = append(parts, v.Elem())
		}
	case reflect.Struct:
		info := describe(v.Type())
		for _, f := range info.fields {
			mayBeShared := f.Type.Kind() == reflect.Map && !f.IsExported() && len(info.fields) > 1
			if !info.hasLock && !mayBeShared {
				parts = append(parts, v.FieldByIndex(f.Index))
			}
		}
	case reflect.Map, reflect.Slice, reflect.Array:
		isBytes := v.Kind() != reflect.Map && isInteger(v.Type().Elem())
		if isBytes || len(parts)+v.Len() > limit {
			break
		}
		for key, element := range v.Seq2() {
			parts = append(parts, key, element)
		}
	}
	return parts
}
