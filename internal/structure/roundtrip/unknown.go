package roundtrip

import "reflect"

// Filter selects the unknown members that count.
type Filter int

const (
	// NotNull counts all members but null, because even false is a value behind a pointer.
	NotNull Filter = iota
	// SetInChange counts the members that are not zero. An object is zero if all its members are, as in a struct that nobody has set.
	SetInChange
	// SetInState also counts any object with members. It may be a map, whose keys are data.
	SetInState
)

// Unknown returns the path of the first member of valid JSON that the filter counts, and that decoding into the type drops.
// The path has no keys of maps, which are data.
func (s *Shape) Unknown(data []byte, filter Filter) (path string, found bool) {
	if s == nil {
		return "", false
	}
	return s.unknownIn(&scanner{data: data}, filter)
}

func (s *Shape) unknownIn(in *scanner, filter Filter) (path string, found bool) {
	switch {
	case s == nil || !in.enter('{') && !in.enter('['):
		in.value()
	case s.kind == reflect.Struct:
		return s.unknownMember(in, filter)
	default:
		for !found && in.more() {
			if s.kind == reflect.Map {
				in.skipString()
			}
			path, found = s.element.unknownIn(in, filter)
		}
	}
	return path, found
}

func (s *Shape) unknownMember(in *scanner, filter Filter) (path string, found bool) {
	for i := -1; in.more(); {
		name := in.name()
		if i = s.find(name, i+1); i < 0 {
			if !filter.skips(in) {
				return string(name), true
			}
		} else if path, found = s.fields[i].shape.unknownIn(in, filter); found {
			return s.fields[i].label() + "." + path, true
		}
	}
	return "", false
}

// skips reports whether the next value does not count, and then moves past it.
func (f Filter) skips(in *scanner) bool {
	if f == NotNull {
		return string(in.value()) == "null"
	}
	if in.enter('[') {
		return !in.more()
	}
	if !in.enter('{') {
		switch string(in.value()) {
		case `null`, `false`, `0`, `""`, `"0001-01-01T00:00:00Z"`:
			return true
		}
		return false
	}
	for in.more() {
		in.skipString()
		ahead := *in
		isSetEntry := ahead.enter('{') && !ahead.more() // of a map[K]struct{}
		if f == SetInState || isSetEntry || !f.skips(in) {
			return false
		}
	}
	return true
}
