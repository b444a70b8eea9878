// Package roundtrip encodes values as JSON, and refuses those that decoding would not bring back.
//
// It decodes what it has encoded and compares the two. Fields tagged `json:"-"` are not compared. Neither
// are types with an UnmarshalJSON or UnmarshalText method, which define their own equivalence, except as the keys of a state.
// Under [SameData] it spares that work for a plain type, whose values JSON can alter only by replacing invalid UTF-8.
//
// It also handles JSON that another version of a type has written: see [Shape.Unknown] and [StateCodec].
package roundtrip

import (
	"bytes"
	"encoding"
	"encoding/json"
	"errors"
	"fmt"
	"reflect"
	"strconv"
	"strings"
	"sync"
	"unicode/utf8"
)

// Rule says how closely the decoded value must match.
type Rule int

const (
	// SameData accepts JSON's usual conversions. An `any` may come back as another type that holds the same
	// data, empty may become nil, and a struct with exported fields may lose its unexported ones.
	SameData Rule = iota
	// SameState accepts only that an empty slice becomes nil. Code that runs on either value behaves the same.
	SameState
)

var (
	errUTF8       = errors.New("JSON replaces invalid UTF-8; use []byte")
	errLost       = errors.New("JSON does not bring this value back")
	errKey        = errors.New("JSON brings this key back as a different one; avoid invalid UTF-8, and keep a time in UTC")
	errUnexported = errors.New("JSON skips unexported fields")
)

// Marshal returns the JSON of value, or an error that names the part that JSON would alter.
func Marshal[T any](value T, rule Rule) ([]byte, error) {
	data, err := json.Marshal(&value) // by address, which finds a MarshalJSON with a pointer receiver
	if err != nil {
		return nil, err
	}
	if rule == SameData && survives(reflect.TypeFor[T](), data) {
		return data, nil
	}
	return verify(&value, data, rule)
}

// verify returns data if it decodes to value.
func verify[T any](value *T, data []byte, rule Rule) ([]byte, error) {
	var back T
	if err := json.Unmarshal(data, &back); err != nil {
		return nil, fmt.Errorf("%v cannot be decoded again: %w", reflect.TypeFor[T](), err)
	}
	if d := rule.compare(reflect.ValueOf(value).Elem(), reflect.ValueOf(&back).Elem()); d != nil {
		return nil, fmt.Errorf("(%v)%s: %w", reflect.TypeFor[T](), d.path, d.err)
	}
	// This covers what compare does not enter: the encoder escapes U+FFFD only where it replaces a byte.
	if replaced := bytes.Count(data, []byte(`\ufffd`)); replaced > 0 {
		if again, err := json.Marshal(&back); err != nil || bytes.Count(again, []byte(`\ufffd`)) < replaced {
			return nil, fmt.Errorf("%v: %w", reflect.TypeFor[T](), errUTF8)
		}
	}
	return data, nil
}

// difference is an altered part of a value.
type difference struct {
	path string
	err  error
}

func (d *difference) under(step string) *difference { return &difference{step + d.path, d.err} }

func differs(same bool, err error) *difference {
	if same {
		return nil
	}
	return &difference{err: err}
}

// compare returns the first difference between a value and its decoded copy. It descends only where the copy
// has something, so it ends on a cyclic value too.
func (r Rule) compare(a, b reflect.Value) *difference {
	t := describe(a.Type())
	if t.trusted {
		return nil
	}
	switch a.Kind() {
	case reflect.String:
		if !utf8.ValidString(a.String()) {
			return &difference{err: errUTF8}
		}
	case reflect.Pointer:
		if a.IsNil() || b.IsNil() {
			return differs(a.IsNil() || r == SameData && a.Elem().IsZero(), errLost)
		}
		return r.compare(a.Elem(), b.Elem())
	case reflect.Interface:
		return r.compareDynamic(a.Elem(), b.Elem())
	case reflect.Struct:
		if t.opaque {
			return differs(a.IsZero(), errUnexported)
		}
		return r.compareFields(t, a, b)
	case reflect.Slice, reflect.Array:
		return r.compareElements(a, b)
	case reflect.Map:
		return r.compareMaps(a, b)
	case reflect.Func, reflect.Chan: // in a field that the encoder has left out
		return differs(a.IsNil(), errLost)
	}
	return differs(a.Equal(b), errLost)
}

// compareDynamic compares the contents of two interfaces.
func (r Rule) compareDynamic(a, b reflect.Value) *difference {
	switch {
	case !a.IsValid():
		return nil
	case b.IsValid() && a.Type() == b.Type():
		return r.compare(a, b)
	case r == SameState:
		return &difference{err: fmt.Errorf("JSON does not keep the type %v in an interface", a.Type())}
	}
	if inner := reflect.Indirect(a); inner.IsValid() && describe(inner.Type()).opaque && !inner.IsZero() && isEmptyObject(b) {
		return &difference{err: errUnexported}
	}
	err := checkIntegers(a)
	return differs(err == nil, err)
}

func isEmptyObject(v reflect.Value) bool { return v.Kind() == reflect.Map && v.Len() == 0 }

// checkIntegers refuses a value whose JSON has an integer that a float64 would round.
func checkIntegers(v reflect.Value) error {
	data, err := json.Marshal(v.Interface())
	if err != nil {
		return err
	}
	tokens := json.NewDecoder(bytes.NewReader(data))
	tokens.UseNumber()
	for token, err := tokens.Token(); err == nil; token, err = tokens.Token() {
		if number, ok := token.(json.Number); ok && !strings.ContainsAny(string(number), ".eE") {
			if f, err := number.Float64(); err != nil || strconv.FormatFloat(f, 'f', -1, 64) != string(number) {
				return errors.New("JSON rounds an integer beyond 2^53 in an interface")
			}
		}
	}
	return nil
}

func (r Rule) compareFields(t *typeInfo, a, b reflect.Value) *difference {
	for _, f := range t.fields {
		x, y := a.FieldByIndex(f.Index), b.FieldByIndex(f.Index)
		var d *difference
		switch inlined := f.Anonymous && reflect.Indirect(x).Kind() == reflect.Struct; {
		case inlined && r == SameData && describe(reflect.Indirect(x).Type()).opaque:
		case inlined && r == SameData && y.Kind() == reflect.Pointer && y.IsNil(): // it had no field to encode
		case inlined || f.IsExported():
			d = r.compare(x, y)
		case r == SameState:
			d = differs(x.IsZero() || x.Comparable() && x.Equal(y), errUnexported) // the type's own methods may keep it
		}
		if d != nil {
			return d.under("." + f.Name)
		}
	}
	return nil
}

func (r Rule) compareElements(a, b reflect.Value) *difference {
	if a.Len() != b.Len() {
		return &difference{err: errLost}
	}
	if a.Type().Elem() == reflect.TypeFor[byte]() && a.Kind() == reflect.Slice {
		return differs(bytes.Equal(a.Bytes(), b.Bytes()), errLost)
	}
	for i := range a.Len() {
		if d := r.compare(a.Index(i), b.Index(i)); d != nil {
			return d.under("[" + strconv.Itoa(i) + "]")
		}
	}
	return nil
}

func (r Rule) compareMaps(a, b reflect.Value) *difference {
	if r == SameState && !a.IsNil() && b.IsNil() {
		return &difference{err: errors.New("JSON brings an omitted map back as nil")}
	}
	for key, value := range a.Seq2() {
		d := r.compare(key, key) // finds invalid UTF-8
		if other := b.MapIndex(key); d == nil && other.IsValid() {
			d = r.compare(value, other)
		} else if d == nil {
			d = differs(r == SameData && describe(key.Type()).trusted, errKey)
		}
		if d != nil {
			return d.under(fmt.Sprintf("[%.64q]", fmt.Sprint(key)))
		}
	}
	return differs(a.Len() == b.Len(), errLost)
}

// typeInfo is what compare needs to know about a type.
type typeInfo struct {
	trusted bool                  // not compared
	opaque  bool                  // a struct of which JSON sees no field
	fields  []reflect.StructField // of a struct, without those that hold no data
}

var typeInfos sync.Map // from reflect.Type to *typeInfo

func describe(t reflect.Type) *typeInfo {
	if known, ok := typeInfos.Load(t); ok {
		return known.(*typeInfo)
	}
	info := &typeInfo{trusted: unmarshals(t) || t == reflect.TypeFor[json.Number]()}
	if t.Kind() == reflect.Struct {
		info.opaque = !info.trusted
		protobuf := reflect.PointerTo(t).Implements(reflect.TypeFor[interface{ ProtoMessage() }]())
		for f := range t.Fields() {
			if f.Tag.Get("json") == "-" || isLock(f.Type) || protobuf && !f.IsExported() {
				info.opaque = false
				continue
			}
			info.fields = append(info.fields, f)
			info.opaque = info.opaque && !f.IsExported() && !f.Anonymous
			// The method of an embedded type, such as time.Time, drops the other fields.
			info.trusted = info.trusted && (!f.Anonymous || !unmarshals(f.Type))
		}
	}
	typeInfos.Store(t, info)
	return info
}

func unmarshals(t reflect.Type) bool {
	p := reflect.PointerTo(t)
	return p.Implements(reflect.TypeFor[json.Unmarshaler]()) || p.Implements(reflect.TypeFor[encoding.TextUnmarshaler]())
}

func isLock(t reflect.Type) bool {
	return t == reflect.TypeFor[sync.Mutex]() || t == reflect.TypeFor[sync.RWMutex]() || t == reflect.TypeFor[sync.Once]()
}
