// Package roundtrip encodes values as JSON, and refuses those that decoding would not bring back.
//
// It decodes what it has encoded and compares the two. Fields tagged `json:"-"` are not compared. Neither
// are types with a method that decodes JSON or text, which define their own equivalence, except as the keys of a state.
// [Marshal] spares that work for a plain type, whose values JSON can alter only by replacing invalid UTF-8.
//
// It also handles JSON that another version of a type has written: see [Shape.Unknown] and [StateCodec].
package roundtrip

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"reflect"
	"strconv"
	"strings"
	"unicode/utf8"
)

// rule says how closely the decoded value must match. No rule lets data be lost.
type rule int

const (
	// sameData accepts JSON's usual conversions: an `any` may come back as another type that holds the same
	// data, empty may become nil, and an object with two references may become two objects.
	sameData rule = iota
	// sameState accepts only that an empty slice becomes nil. Code that runs on either value behaves the same.
	sameState
	// encodedOnly is for the content of an `any` that comes back as another type. It is compared with itself,
	// which finds what the encoder skips.
	encodedOnly
)

var (
	errUTF8       = errors.New("JSON replaces invalid UTF-8; use []byte")
	errLost       = errors.New("JSON does not bring this value back")
	errKey        = errors.New("JSON brings this key back as a different one; avoid invalid UTF-8, and keep a time in UTC")
	errUnexported = errors.New(`JSON skips unexported fields; export this one, or tag it json:"-" if it may be lost`)
)

// Marshal returns the JSON of a change or a stored value, or an error that names the part that JSON would lose.
func Marshal[T any](value T) ([]byte, error) {
	data, err := json.Marshal(&value) // by address, which finds a MarshalJSON with a pointer receiver
	if err != nil {
		return nil, err
	}
	if survives(reflect.TypeFor[T](), data) {
		return data, nil
	}
	return verify(&value, data, sameData, Unmarshal[T])
}

// Unmarshal is json.Unmarshal, except that the path in its error has no keys of maps, which are data.
func Unmarshal[T any](data []byte, value *T) error {
	err := json.Unmarshal(data, value)
	if mismatch, ok := errors.AsType[*json.UnmarshalTypeError](err); ok {
		mismatch.Field = ShapeOf[T]().withoutKeys(mismatch.Field)
	}
	return err
}

// verify returns data if it decodes to value.
func verify[T any](value *T, data []byte, r rule, unmarshal func([]byte, *T) error) ([]byte, error) {
	var back T
	if err := unmarshal(data, &back); err != nil {
		return nil, fmt.Errorf("%v cannot be decoded again: %w", reflect.TypeFor[T](), err)
	}
	c := comparison{rule: r}
	d := c.compare(reflect.ValueOf(value), reflect.ValueOf(&back))
	if d == nil && c.memory.findShared() {
		d = c.compare(reflect.ValueOf(value), reflect.ValueOf(&back)) // names the field
	}
	if d != nil {
		return nil, fmt.Errorf("(%v)%s: %w", reflect.TypeFor[T](), d.path, d.err)
	}
	if replacesBytes(value, data) { // in a type that compare does not enter
		return nil, fmt.Errorf("%v: %w", reflect.TypeFor[T](), errUTF8)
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

// comparison is one walk over a value and its decoded copy.
type comparison struct {
	rule     rule
	memory   memory // of the value, under sameState
	pointers int    // that lead to the current part
}

// maxPointers ends a cycle under encodedOnly. The other rules descend only where the decoded copy has something.
const maxPointers = 1000

// compare returns the first difference between a value and its decoded copy.
func (c *comparison) compare(a, b reflect.Value) *difference {
	t := describe(a.Type())
	isTrusted := t.trusted
	if c.rule == encodedOnly {
		isTrusted = encodesItself(a)
	}
	if isTrusted {
		return nil
	}
	if c.rule == sameState && !c.memory.claim(a) {
		return &difference{err: errShared}
	}
	switch a.Kind() {
	case reflect.String:
		if !utf8.ValidString(a.String()) {
			return &difference{err: errUTF8}
		}
	case reflect.Pointer:
		return c.comparePointers(a, b)
	case reflect.Interface:
		return c.compareDynamic(a.Elem(), b.Elem())
	case reflect.Struct:
		return c.compareFields(t, a, b)
	case reflect.Slice, reflect.Array:
		return c.compareElements(a, b)
	case reflect.Map:
		return c.compareMaps(a, b)
	case reflect.Func, reflect.Chan: // in a field that the encoder has left out
		return differs(a.IsNil(), errLost)
	}
	return differs(a.Equal(b), errLost)
}

func (c *comparison) comparePointers(a, b reflect.Value) *difference {
	switch {
	case a.IsNil():
		return nil
	case b.IsNil():
		return differs(c.rule == sameData && isBlank(a.Elem(), nil), errLost)
	case c.rule == encodedOnly && c.pointers > maxPointers:
		return &difference{err: errLost}
	}
	c.pointers++
	defer func() { c.pointers-- }()
	return c.compare(a.Elem(), b.Elem())
}

// compareDynamic compares the contents of two interfaces.
func (c *comparison) compareDynamic(a, b reflect.Value) *difference {
	switch {
	case !a.IsValid():
		return nil
	case b.IsValid() && a.Type() == b.Type():
		return c.compare(a, b)
	case c.rule == sameState:
		return &difference{err: fmt.Errorf("JSON does not keep the type %v in an interface", a.Type())}
	}
	if err := checkIntegers(a); err != nil {
		return &difference{err: err}
	}
	return (&comparison{rule: encodedOnly}).compare(a, a)
}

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

func (c *comparison) compareFields(t *typeInfo, a, b reflect.Value) *difference {
	for _, f := range t.fields {
		x, y := a.FieldByIndex(f.Index), b.FieldByIndex(f.Index)
		var d *difference
		if inlined := f.Anonymous && reflect.Indirect(x).Kind() == reflect.Struct; inlined || f.IsExported() {
			d = c.compare(x, y)
		} else {
			keptByOwnMethod := c.rule != encodedOnly && !y.IsZero()
			isSpareLock := c.rule != sameState && x.Kind() == reflect.Pointer && isSync(f.Type.Elem()) // Apply would find it nil
			d = differs(x.IsZero() || keptByOwnMethod || isSpareLock, errUnexported)
		}
		if d != nil {
			return d.under("." + f.Name)
		}
	}
	return nil
}

func (c *comparison) compareElements(a, b reflect.Value) *difference {
	if a.Len() != b.Len() {
		return &difference{err: errLost}
	}
	if a.Type().Elem() == reflect.TypeFor[byte]() && a.Kind() == reflect.Slice {
		return differs(bytes.Equal(a.Bytes(), b.Bytes()), errLost)
	}
	for i := range a.Len() {
		if d := c.compare(a.Index(i), b.Index(i)); d != nil {
			return d.under("[" + strconv.Itoa(i) + "]")
		}
	}
	return nil
}

func (c *comparison) compareMaps(a, b reflect.Value) *difference {
	if c.rule == sameState && !a.IsNil() && b.IsNil() {
		return &difference{err: errors.New("JSON brings an omitted map back as nil")}
	}
	for key, value := range a.Seq2() {
		d := c.compare(key, key) // finds invalid UTF-8
		if other := b.MapIndex(key); d == nil && other.IsValid() {
			d = c.compare(value, other)
		} else if d == nil {
			d = differs(c.rule == sameData && describe(key.Type()).trusted, errKey)
		}
		if d != nil {
			return d.under(fmt.Sprintf("[%.64q]", fmt.Sprint(key)))
		}
	}
	return differs(a.Len() == b.Len(), errLost)
}
