package roundtrip

import (
	"bytes"
	"errors"
	"reflect"
	"sync"
	"time"
)

var (
	errInstant = errors.New("JSON brings this time back as another instant or with another offset; convert it to UTC, " +
		"and round it as its type's methods do")
	errZone = errors.New("JSON keeps only the offset of this time, and not its zone's summer time; " +
		"convert it to UTC, and store the zone's name beside it")
)

func isTime(t reflect.Type) bool {
	return t.Kind() == reflect.Struct && t.ConvertibleTo(reflect.TypeFor[time.Time]())
}

// timeAt returns the address of a value of which isTime is true.
func timeAt(v reflect.Value) *time.Time {
	t, _ := reflect.TypeAssert[*time.Time](reflect.NewAt(reflect.TypeFor[time.Time](), v.Addr().UnsafePointer()))
	return t
}

func timeOf(v reflect.Value) time.Time { return *timeAt(addressable(v)) }

// compareTimes requires the same instant and offset. In a state, calendar arithmetic must also give the same results.
// The Local zone is exempt from that: see decisions.go.
func (c *comparison) compareTimes(a, b time.Time) *difference {
	isLocal := a.Location() == time.Local || b.Location() == time.Local
	switch {
	case a.IsZero() && !b.IsZero():
		return &difference{err: errUnset}
	case !a.Equal(b):
		return &difference{err: errInstant}
	case isLocal || a.IsZero():
		return nil
	case offsetOf(a) != offsetOf(b):
		return &difference{err: errInstant}
	}
	keepsZone := a.Location().String() == b.Location().String() && willChangeOffset(b) // by a type's own methods
	return differs(c.rule != sameState || keepsZone || !willChangeOffset(a), errZone)
}

func offsetOf(t time.Time) int {
	_, offset := t.Zone()
	return offset
}

// willChangeOffset reports whether a time's zone has another offset later.
func willChangeOffset(t time.Time) bool {
	for range 4 { // a period can also end without a change, at the end of a year or of the zone's table
		_, end := t.ZoneBounds()
		if end.IsZero() {
			return false
		}
		if offsetOf(end) != offsetOf(t) {
			return true
		}
		t = end
	}
	return false
}

// mayDecodeTime also counts the types whose own methods can put a time into an interface.
func mayDecodeTime(t reflect.Type) bool { return isTime(t) || unmarshals(t) && holds(t, isInterface) }

// fixZones gives the times in a decoded value a zone that no host decides. The parser chooses Local if that has the
// time's offset, so that one host would follow summer time from there on, and another would not.
func fixZones(v reflect.Value, data []byte) {
	if describe(v.Type()).holdsTime && mayHaveOffset(data) {
		make(zoneFix).walk(v, false)
	}
}

// mayHaveOffset reports whether JSON has a string that ends like "+01:00".
func mayHaveOffset(data []byte) bool {
	isDigit := func(c byte) bool { return '0' <= c && c <= '9' }
	for {
		_, data, _ = bytes.Cut(data, []byte(":"))
		if len(data) < len(`00"`) {
			return false
		}
		if isDigit(data[0]) && isDigit(data[1]) && data[2] == '"' {
			return true
		}
	}
}

// zoneFix holds the references that a walk has followed within types that decode themselves, which can build cycles.
type zoneFix map[reference]bool

// walk reports whether it has changed v, which has an address. It leaves alone what an unexported pointer or interface leads to,
// except a time, because other values may share that.
func (z zoneFix) walk(v reflect.Value, byMethod bool) (changed bool) {
	t := describe(v.Type())
	byMethod = byMethod || t.decodes
	if mayHoldTime := t.holdsTime || byMethod && t.holdsInterface; !mayHoldTime {
		return false
	}
	if t.isTime {
		return fixZone(timeAt(v))
	}
	switch v.Kind() {
	case reflect.Struct:
		for i := range v.NumField() {
			changed = z.walk(v.Field(i), byMethod) || changed
		}
	case reflect.Slice, reflect.Array:
		for i := range v.Len() {
			changed = z.walk(v.Index(i), byMethod) || changed
		}
	case reflect.Pointer:
		isOwned := v.CanSet() || isTime(v.Type().Elem())
		return isOwned && z.enter(v, byMethod) && z.walk(v.Elem(), byMethod)
	case reflect.Interface:
		if v.CanSet() && !v.IsNil() {
			content := addressable(v.Elem())
			if changed = z.walk(content, byMethod); changed {
				v.Set(content)
			}
		}
	case reflect.Map:
		return z.enter(v, byMethod) && z.walkMap(exposed(v), byMethod)
	}
	return changed
}

func (z zoneFix) enter(v reflect.Value, byMethod bool) bool {
	if v.IsNil() || z[referenceOf(v)] {
		return false
	}
	if byMethod {
		z[referenceOf(v)] = true
	}
	return true
}

func (z zoneFix) walkMap(m reflect.Value, byMethod bool) (changed bool) {
	for oldKey, oldValue := range m.Seq2() {
		key, value := addressable(oldKey), addressable(oldValue)
		isNewKey, isNewValue := z.walk(key, byMethod), z.walk(value, byMethod)
		if isNewKey {
			m.SetMapIndex(oldKey, reflect.Value{})
		}
		if isNewKey || isNewValue {
			m.SetMapIndex(key, value)
			changed = true
		}
	}
	return changed
}

// fixZone turns "+00:00" into UTC, since a program may have set Local to that.
func fixZone(t *time.Time) (changed bool) {
	zone, offset := t.Location(), offsetOf(*t)
	isParsed := zone == time.Local || zone.String() == ""
	if !isParsed || max(offset, -offset) > maxOffset {
		return false
	}
	*t = t.In(fixedZone(offset))
	return t.Location() != zone
}

// maxOffset is the largest offset that the parser accepts, in seconds. It bounds fixedZones.
const maxOffset = 25 * 60 * 60

var fixedZones sync.Map // from an offset to its *time.Location

// fixedZone returns one zone for each offset, so that equal decoded times are equal for == and as keys of a map.
func fixedZone(offset int) *time.Location {
	if offset == 0 {
		return time.UTC
	}
	zone, ok := fixedZones.Load(offset)
	if !ok {
		zone, _ = fixedZones.LoadOrStore(offset, time.FixedZone("", offset))
	}
	return zone.(*time.Location)
}
