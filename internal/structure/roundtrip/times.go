package roundtrip

import (
	"errors"
	"reflect"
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
