package roundtrip

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"math/big"
	"reflect"
	"slices"
	"strconv"
	"unicode/utf8"
)

var (
	errUTF8       = errors.New("JSON replaces invalid UTF-8; use []byte")
	errLost       = errors.New("JSON does not bring this value back")
	errKey        = errors.New("JSON brings this key back as a different one; avoid invalid UTF-8, and keep a time in UTC")
	errRounded    = errors.New("JSON rounds a number in an interface to a float64, such as an integer beyond 2^53; give the field a concrete type")
	errEmptyMap   = errors.New("JSON omits this empty map, and brings it back as nil; tag it omitzero instead of omitempty, or set it to nil when it becomes empty")
	errNilMap     = errors.New("JSON brings this nil map back as an empty one, because Initial makes it; clear the map instead")
	errUnexported = errors.New(`JSON skips unexported fields; export this one, or tag it json:"-" if it may be lost`)
)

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
	memory   memory  // of the value, under sameState
	pointers int     // that lead to the current part
	inside   *inside // nil, except within a type that decodes itself
}

// maxPointers ends a cycle under encodedOnly. The other rules descend only where the decoded copy has something.
const maxPointers = 1000

// compare returns the first difference between a value and its decoded copy.
func (c *comparison) compare(a, b reflect.Value) *difference {
	t := describe(a.Type())
	switch {
	case c.rule == encodedOnly && encodesItself(a):
		return nil
	case c.rule != encodedOnly && t.decodes:
		return c.compareDecoded(t, a, b)
	case c.inside != nil && t.isTime:
		return c.compareTimes(timeOf(a), timeOf(b))
	case c.isInPlainState() && !c.memory.claim(a):
		return &difference{err: errShared}
	}
	return c.compareKind(t, a, b)
}

func (c *comparison) compareKind(t *typeInfo, a, b reflect.Value) *difference {
	switch a.Kind() {
	case reflect.String:
		isKeptByMethod := c.inside != nil && a.Equal(b)
		if !isKeptByMethod && !utf8.ValidString(a.String()) {
			return &difference{err: errUTF8}
		}
	case reflect.Float32, reflect.Float64:
		if math.IsNaN(a.Float()) { // the encoder refuses it, but a type's own method may keep it
			return differs(math.IsNaN(b.Float()), errLost)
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
		return differs(a.IsNil() || c.inside != nil && !b.IsNil(), errLost)
	}
	return differs(a.Equal(b), errLost)
}

func (c *comparison) comparePointers(a, b reflect.Value) *difference {
	switch {
	case a.IsNil():
		return differs(c.rule != sameState || isBlank(b, nil), errLost)
	case b.IsNil():
		return differs(c.rule == sameData && (isBlank(a.Elem(), nil) || isNull(a.Elem())), errLost)
	case c.inside != nil && !c.inside.enter(a, b):
		return nil
	case c.inside != nil && c.pointers > maxPointers: // a long linked list would exhaust the stack
		c.inside.postponed = append(c.inside.postponed, [2]reflect.Value{a.Elem(), b.Elem()})
		return nil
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
		return differs(c.rule != sameState || !b.IsValid(), errLost)
	case b.IsValid() && a.Type() == b.Type():
		return c.compare(a, b)
	case c.rule == sameState:
		return &difference{err: fmt.Errorf("JSON does not keep the type %v in an interface", a.Type())}
	}
	data, err := encode(a.Interface())
	switch {
	case err != nil:
		return &difference{err: err}
	case !b.IsValid() && string(data) != "null": // another field hides this one
		return &difference{err: errLost}
	case hasRoundedNumber(data):
		return &difference{err: errRounded}
	}
	return (&comparison{rule: encodedOnly}).compare(a, a)
}

// hasRoundedNumber reports whether JSON has a number that a float64 would round.
func hasRoundedNumber(data []byte) bool {
	tokens := json.NewDecoder(bytes.NewReader(data))
	tokens.UseNumber()
	for token, err := tokens.Token(); err == nil; token, err = tokens.Token() {
		if number, ok := token.(json.Number); ok && !fitsFloat(number) {
			return true
		}
	}
	return false
}

// fitsFloat reports whether the nearest float64 prints as the same number.
func fitsFloat(number json.Number) bool {
	f, err := number.Float64()
	if err != nil {
		return false
	}
	printed := strconv.FormatFloat(f, 'f', -1, 64)
	if printed == string(number) {
		return true
	}
	exact, isExact := new(big.Rat).SetString(string(number))
	nearest, _ := new(big.Rat).SetString(printed)
	return isExact && exact.Cmp(nearest) == 0
}

func (c *comparison) compareFields(t *typeInfo, a, b reflect.Value) *difference {
	for _, f := range t.fields {
		x, y := a.FieldByIndex(f.Index), b.FieldByIndex(f.Index)
		isInlined := f.Anonymous && reflect.Indirect(x).Kind() == reflect.Struct
		var d *difference
		switch {
		case c.inside != nil && isIdleEscaping(f, a, b):
		case f.IsExported():
			d = c.compare(x, y)
		case c.inside != nil, isInlined && c.rule != encodedOnly && holdsInlinedDecoder(f.Type):
			d = c.compare(exposed(addressable(a).FieldByIndex(f.Index)), exposed(addressable(b).FieldByIndex(f.Index)))
		case isInlined:
			d = c.compare(x, y)
		default:
			isSpareLock := c.rule != sameState && x.Kind() == reflect.Pointer && isSync(f.Type.Elem()) // Apply would find it nil
			d = differs(x.IsZero() || isSpareLock, errUnexported)
		}
		if d != nil {
			return d.under("." + f.Name)
		}
	}
	return nil
}

// holdsInlinedDecoder reports whether a struct decodes itself, or embeds one that does. Its comparison reads unexported fields.
func holdsInlinedDecoder(t reflect.Type) bool {
	isOne := func(f reflect.StructField) bool { return f.Anonymous && holdsInlinedDecoder(f.Type) }
	return describe(t).decodes || slices.ContainsFunc(describe(t).fields, isOne)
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
			return d.under(indexStep(i))
		}
	}
	return nil
}

func indexStep(i int) string { return "[" + strconv.Itoa(i) + "]" }

// isInPlainState reports whether the comparison is in a state, and outside every type that encodes itself.
func (c *comparison) isInPlainState() bool { return c.rule == sameState && c.inside == nil }

func (c *comparison) compareMaps(a, b reflect.Value) *difference {
	isEmpty := a.Len() == 0 || b.Len() == 0
	switch {
	case c.isInPlainState() && a.Len() == 0 && a.IsNil() != b.IsNil():
		if a.IsNil() {
			return &difference{err: errNilMap}
		}
		return &difference{err: errEmptyMap}
	case c.inside != nil && (isEmpty || a.Pointer() == b.Pointer()):
		return differs(a.Len() == b.Len(), errLost) // without iterating over a cache, which a reader may be filling
	}
	for key, value := range a.Seq2() {
		d := c.compare(key, key) // finds invalid UTF-8
		if other := b.MapIndex(key); d == nil && other.IsValid() {
			d = c.compare(value, other)
		} else if d == nil {
			d = c.compareConverted(a.Type(), key, value)
		}
		if d != nil {
			return d.under(keyStep(key))
		}
	}
	return differs(a.Len() == b.Len(), errLost)
}

func keyStep(key reflect.Value) string { return fmt.Sprintf("[%.64q]", fmt.Sprint(key)) }

// compareConverted checks an entry whose key the copy lacks. Only a key's own methods may convert it, and not in a state.
// The entry makes the round trip again, alone, which shows what it becomes.
func (c *comparison) compareConverted(mapType reflect.Type, key, value reflect.Value) *difference {
	if c.rule != sameData || !describe(key.Type()).decodes {
		return &difference{err: errKey}
	}
	alone, back := reflect.MakeMap(mapType), reflect.New(mapType)
	alone.SetMapIndex(key, value)
	if data, err := encode(alone.Interface()); err == nil && decode(data, back.Interface()) == nil {
		if entry := back.Elem().MapRange(); entry.Next() {
			return cmp.Or(c.compare(key, entry.Key()), c.compare(value, entry.Value()))
		}
	}
	return &difference{err: errKey}
}
