package roundtrip

import (
	"encoding/json"
	"errors"
	"fmt"
	"math/big"
	"net/url"
	"reflect"
	"regexp"
	"slices"
	"time"
)

// This file compares the types that decode themselves.
//
// In a state, such a value must come back with equal fields, also unexported ones. In a change or a stored value, its
// methods may convert it, but no field that is set may come back as zero, unless the value is null. Either way, a type with several
// representations of one value, such as a decimal, can say with a method Equal or Cmp that a difference does not count.

const methodsRemedy = `correct them, tag a field json:"-" if it may be lost, or give the type a method Equal that ignores the difference`

var (
	errUnset     = errors.New("JSON does not bring this value back unset; tag the field omitzero")
	errRaw       = errors.New("JSON removes the white space from this document, and escapes <, > and &; store it as a string or []byte")
	errPrecision = errors.New("JSON brings a big.Float back with 64 bits of precision and the default rounding mode; use those, or a big.Rat")
	errNotCalled = errors.New("JSON calls no method with a pointer receiver within a map; store pointers in the map, or give the encoding method a value receiver")
)

// inside is the part of a comparison that is within one value that decodes itself. Only there can the copy have cycles.
type inside struct {
	entered   map[[2]reference]bool
	postponed [][2]reflect.Value
}

// enter reports whether the targets of two pointers still have to be compared.
func (in *inside) enter(a, b reflect.Value) bool {
	pair := [2]reference{referenceOf(a), referenceOf(b)}
	if pair[0] == pair[1] || in.entered[pair] {
		return false
	}
	if in.entered == nil {
		in.entered = make(map[[2]reference]bool)
	}
	in.entered[pair] = true
	return true
}

func (c *comparison) compareDecoded(t *typeInfo, a, b reflect.Value) *difference {
	isRaw := a.Type() == reflect.TypeFor[json.RawMessage]()
	isNotCalled := c.inside == nil && t.encodes && !encodesItself(a)
	var d *difference
	switch {
	case a.Type() == reflect.TypeFor[time.Time](), t.isTime && c.rule == sameState:
		return c.compareTimes(timeOf(a), timeOf(b))
	case a.Type() == reflect.TypeFor[big.Float]():
		return c.compareFloats(a, b)
	case (isRaw || a.Type() == reflect.TypeFor[json.Number]()) && a.Len() == 0: // written as null and 0
		return differs(c.rule != sameState || b.Len() == 0, errUnset)
	case isRaw && b.Len() == 0:
		return &difference{err: errLost}
	case isRaw:
		return differs(c.rule != sameState || c.compareElements(a, b) == nil, errRaw)
	case c.isInPlainState() && a.Kind() == reflect.Map && !c.memory.claim(a):
		return &difference{err: errShared}
	case c.inside != nil:
		d = c.compareKind(t, a, b)
	case c.rule == sameState, a.Type() == reflect.TypeFor[regexp.Regexp]() && !a.IsZero(): // its text does not say whether it is POSIX
		d = compareInside(t, a, b)
	case isNotCalled && !writesAlike(a, b):
		return &difference{err: errNotCalled}
	default:
		d = new(inside).findLoss(a, b)
	}
	switch {
	case d == nil || callsEqual(a, b) && writesAlike(a, b):
		return nil
	case isNotCalled:
		d.err = errNotCalled
	case errors.Is(d.err, errLost) && c.inside == nil:
		d.err = fmt.Errorf("the methods of %v do not bring this value back; %s", a.Type(), methodsRemedy)
	}
	return d
}

// compareInside compares all fields. It ignores shared memory, because the methods may share it again.
func compareInside(t *typeInfo, a, b reflect.Value) *difference {
	c := comparison{rule: sameState, inside: new(inside)}
	d := c.compareKind(t, a, b)
	for i := 0; d == nil && i < len(c.inside.postponed); i++ {
		d = c.compare(c.inside.postponed[i][0], c.inside.postponed[i][1])
	}
	return d
}

// compareFloats accepts a change or a stored value that has lost no digits. In a state, the precision decides later results.
func (c *comparison) compareFloats(a, b reflect.Value) *difference {
	x, _ := reflect.TypeAssert[*big.Float](addressable(a).Addr())
	y, _ := reflect.TypeAssert[*big.Float](addressable(b).Addr())
	if c.rule == sameState {
		return differs(x.Cmp(y) == 0 && x.Prec() == y.Prec() && x.Mode() == y.Mode(), errPrecision)
	}
	return differs(x.Cmp(new(big.Float).SetPrec(x.Prec()).Set(y)) == 0, errPrecision)
}

// findLoss returns a part that is set in a value, and zero in its copy. It enters no list, which a method may have sorted.
func (in *inside) findLoss(a, b reflect.Value) *difference {
	t := describe(a.Type())
	switch kind := a.Kind(); {
	case t.isTime:
		return differs(timeOf(a).IsZero() || !timeOf(b).IsZero(), errLost)
	case a.Type() == reflect.TypeFor[big.Float]():
		return (&comparison{rule: sameData}).compareFloats(a, b)
	case kind == reflect.Struct:
		if d := in.findLostField(t, addressable(a), addressable(b)); d != nil && !isNull(a) {
			return d
		}
	case kind == reflect.Pointer && !a.IsNil() && !b.IsNil():
		if in.enter(a, b) {
			return in.findLoss(a.Elem(), b.Elem())
		}
	case isBlank(b, nil):
		return differs(isBlank(a, nil) || isNull(reflect.Indirect(a)), errLost)
	case kind == reflect.Map && a.Pointer() != b.Pointer():
		for key, value := range a.Seq2() {
			if other := b.MapIndex(key); other.IsValid() {
				if d := in.findLoss(value, other); d != nil {
					return d.under(keyStep(key))
				}
			}
		}
	}
	return nil
}

func (in *inside) findLostField(t *typeInfo, a, b reflect.Value) *difference {
	mayHaveCaches := t.encodes && !t.embedsDecoder
	for _, f := range t.fields {
		x, y := exposed(a.FieldByIndex(f.Index)), exposed(b.FieldByIndex(f.Index))
		var d *difference
		switch {
		case isIdleEscaping(f, a, b):
		case f.IsExported() || f.Anonymous && !mayHaveCaches:
			d = in.findLoss(x, y)
		case mayHaveCaches && t.hasLock: // other goroutines may be writing the field
		case y.IsZero() && !isBlank(x, nil):
			if !mayHaveCaches {
				d = &difference{err: errUnexported}
			} else if !writesAlike(a, b) {
				d = &difference{err: errLost}
			}
		}
		if d != nil {
			return d.under("." + f.Name)
		}
	}
	return nil
}

// isNull reports whether v is a struct with a flag, like sql.Null, whose own method writes null. Its other fields then mean nothing.
func isNull(v reflect.Value) bool {
	if v.Kind() != reflect.Struct || !writesNull(v) {
		return false
	}
	v = addressable(v)
	isFlag := func(f reflect.StructField) bool { return f.Type.Kind() == reflect.Bool }
	lendsMethod := func(f reflect.StructField) bool { return f.Anonymous && writesNull(exposed(v.FieldByIndex(f.Index))) }
	return slices.ContainsFunc(reflect.VisibleFields(v.Type()), isFlag) && !slices.ContainsFunc(describe(v.Type()).fields, lendsMethod)
}

func writesNull(v reflect.Value) bool {
	if !v.CanInterface() || !encodesItself(v) {
		return false
	}
	data, _ := encode(addressable(v).Addr().Interface())
	return string(data) == "null"
}

// isIdleEscaping reports whether a field of two URLs is a hint for escaping that makes no difference to them.
// Parsing "/b c" sets RawPath, and parsing the "/b%20c" that String then writes does not.
func isIdleEscaping(f reflect.StructField, a, b reflect.Value) bool {
	return isEscapingName(f.Name) && a.Type() == reflect.TypeFor[url.URL]() && urlText(a) == urlText(b)
}

func isEscapingName(name string) bool { return name == "RawPath" || name == "RawFragment" }

func urlText(v reflect.Value) string {
	u, _ := reflect.TypeAssert[url.URL](v)
	return u.String()
}

// writesAlike reports whether two values have the same JSON, apart from its order.
func writesAlike(a, b reflect.Value) bool { return digestOwnJSON(a) == digestOwnJSON(b) }

// callsEqual reports whether the type has a method Equal or Cmp, and that finds two values equal.
func callsEqual(a, b reflect.Value) bool {
	defer func() { _ = recover() }() // a method that panics finds nothing equal
	a, b = addressable(a).Addr(), addressable(b).Addr()
	call := func(method reflect.Value, result reflect.Kind) (_ reflect.Value, ok bool) {
		isUnary := method.IsValid() && method.Type().NumIn() == 1 && method.Type().NumOut() == 1
		if !isUnary || method.Type().Out(0).Kind() != result {
			return reflect.Value{}, false
		}
		for _, argument := range []reflect.Value{b, b.Elem()} {
			if argument.Type().AssignableTo(method.Type().In(0)) {
				return method.Call([]reflect.Value{argument})[0], true
			}
		}
		return reflect.Value{}, false
	}
	if equal, ok := call(a.MethodByName("Equal"), reflect.Bool); ok {
		return equal.Bool()
	}
	order, ok := call(a.MethodByName("Cmp"), reflect.Int)
	return ok && order.Int() == 0
}
