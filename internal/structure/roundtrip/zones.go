package roundtrip

import (
	"bytes"
	"reflect"
	"slices"
	"sync"
	"time"
)

// This file gives the times in a decoded value a zone that no host decides.
//
// time.Parse chooses Local if that has the text's offset, so that one host would follow summer time from there on, and
// another would not. Such a time gets a fixed zone. time.Unix also returns Local, but then the offset is the host's own.
// Such a time gets UTC. The two look alike, so the method that encodes the time decides: see writesOffset.

// mayDecodeTime also counts the types whose own methods can put a time into an interface.
func mayDecodeTime(t reflect.Type) bool { return isTime(t) || unmarshals(t) && holds(t, isInterface) }

// mayHaveOwnLayout reports whether a type's own method can decode a time from another text than RFC 3339.
func mayHaveOwnLayout(t reflect.Type) bool {
	return t != reflect.TypeFor[time.Time]() && unmarshals(t) && holds(t, mayDecodeTime)
}

// fixZones takes a decoded value with an address, and its JSON.
func fixZones(v reflect.Value, data []byte) {
	t := describe(v.Type())
	mayHaveLocal := t.holdsOwnLayout || t.holdsTime && mayHaveOffset(data)
	if !mayHaveLocal {
		return
	}
	owners := make(map[timeField]reflect.Value) // one for each field whose offsets may be the host's
	walkTimes(v, func(t *time.Time, at timePlace) bool {
		changed := fixZone(t)
		if at.owner.IsValid() && hasBareOffset(*t) && describe(at.owner.Type()).encodes {
			owners[at.field] = at.owner
		}
		return changed
	})
	for field, owner := range owners {
		if !writesOffset(owner, field) {
			convertTimes(v, field, hasBareOffset, time.Time.UTC)
		}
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

// fixZone turns "+00:00" into UTC, since a program may have set Local to that.
func fixZone(t *time.Time) (changed bool) {
	parsed := *t
	if parsed.Location() != time.Local && !hasBareOffset(parsed) {
		return false
	}
	*t = parsed.In(fixedZone(offsetOf(parsed)))
	return *t != parsed // Equal would ignore the zone
}

// hasBareOffset reports whether a time has a zone without a name, as a parser makes.
func hasBareOffset(t time.Time) bool {
	offset := offsetOf(t)
	return t.Location().String() == "" && max(offset, -offset) <= maxOffset
}

// writesOffset reports whether the JSON of owner changes with the offset of the times in one of its fields.
func writesOffset(owner reflect.Value, field timeField) bool {
	// A decoded time is at the start of its layout's smallest unit, so an earlier clock time changes even a date.
	const shift, shifted = 61 * 60, "shifted"
	before := sortedJSON(owner)
	convertTimes(owner, field, hasBareOffset, func(t time.Time) time.Time { return t.In(time.FixedZone(shifted, offsetOf(t)-shift)) })
	after := sortedJSON(owner)
	isShifted := func(t time.Time) bool { return t.Location().String() == shifted }
	convertTimes(owner, field, isShifted, func(t time.Time) time.Time { return t.In(fixedZone(offsetOf(t) + shift)) })
	return before == nil || !bytes.Equal(before, after)
}

// sortedJSON returns nil if v cannot be encoded. It sorts the bytes, because a method may write in the order of a map.
func sortedJSON(v reflect.Value) []byte {
	data, err := encode(exposed(v).Addr().Interface())
	if err != nil {
		return nil
	}
	slices.Sort(data)
	return data
}

// convertTimes converts the times of one field that are due.
func convertTimes(v reflect.Value, field timeField, isDue func(time.Time) bool, convert func(time.Time) time.Time) {
	walkTimes(v, func(t *time.Time, at timePlace) bool {
		if at.field != field || !isDue(*t) {
			return false
		}
		*t = convert(*t)
		return true
	})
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
