package roundtrip

import (
	"bytes"
	"encoding/json"
	"encoding/json/jsontext"
	jsonv2 "encoding/json/v2"
	"io"
	"reflect"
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

// refuseReplacing makes the encoder fail where encoding/json replaces a byte.
var refuseReplacing = jsonv2.JoinOptions(json.DefaultOptionsV1(), jsontext.AllowInvalidUTF8(false),
	jsonv2.WithMarshalers(jsonv2.MarshalFunc(checkMarshaler)))

// replacesBytes reports whether the JSON of a value has replaced a byte, also within a type that encodes itself.
func replacesBytes[T any](value *T, data []byte) bool {
	return mayHaveReplaced(data) && jsonv2.MarshalWrite(io.Discard, value, refuseReplacing) != nil
}

// checkMarshaler takes the place of MarshalJSON. The encoder keeps that method's bytes, even invalid ones, but the
// method may itself have called json.Marshal.
func checkMarshaler(pointer json.Marshaler) ([]byte, error) {
	if data, err := pointer.MarshalJSON(); err == nil && mayHaveReplaced(data) {
		value := reflect.ValueOf(pointer)
		back := reflect.New(value.Type().Elem())
		if json.Unmarshal(data, back.Interface()) == nil && (textSearch{}).lost(value, back) {
			return nil, errUTF8
		}
	}
	return []byte(`""`), nil // also valid as a map's key
}

// textSearch has the references of a decoded copy that were followed, because UnmarshalJSON may build a cycle.
type textSearch map[reference]bool

type reference struct {
	to   uintptr
	kind reflect.Type
}

// lost reports whether a value has invalid text where its decoded copy has the replacement. It enters unexported fields,
// but only as far as the copy has data of its own: the rest, such as a logger, may be in use by other goroutines.
func (s textSearch) lost(a, b reflect.Value) bool {
	if !a.IsValid() || !b.IsValid() || a.Type() != b.Type() || !s.enter(a, b) {
		return false
	}
	switch a.Kind() {
	case reflect.String:
		return isReplaced([]byte(a.String()), []byte(b.String()))
	case reflect.Pointer, reflect.Interface:
		return s.lost(a.Elem(), b.Elem())
	case reflect.Map:
		return s.lostInMap(a, b)
	case reflect.Struct:
		for i := range a.NumField() {
			if s.lost(a.Field(i), b.Field(i)) {
				return true
			}
		}
	case reflect.Slice, reflect.Array:
		if a.Kind() == reflect.Slice && a.Type().Elem().Kind() == reflect.Uint8 {
			return isReplaced(a.Bytes(), b.Bytes())
		}
		for i := range min(a.Len(), b.Len()) {
			if s.lost(a.Index(i), b.Index(i)) {
				return true
			}
		}
	}
	return false
}

func (s textSearch) lostInMap(a, b reflect.Value) bool {
	for key, value := range a.Seq2() {
		other := b.MapIndex(key)
		isInvalidKey := key.Kind() == reflect.String && !utf8.ValidString(key.String())
		if isInvalidKey && !other.IsValid() || s.lost(value, other) {
			return true
		}
	}
	return false
}

// enter reports whether the search goes on into b. It follows each reference once, and none that is nil or shared with a.
func (s textSearch) enter(a, b reflect.Value) bool {
	if kind := b.Kind(); kind != reflect.Pointer && kind != reflect.Map && kind != reflect.Slice {
		return true
	}
	r := reference{b.Pointer(), b.Type()}
	if b.IsNil() || r.to == a.Pointer() || s[r] {
		return false
	}
	s[r] = true
	return true
}

func isReplaced(text, back []byte) bool {
	return !utf8.Valid(text) && utf8.Valid(back) && mayHaveReplaced(back)
}
