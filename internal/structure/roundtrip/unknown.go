package roundtrip

import "reflect"

// Unknown returns the path of the first field in valid JSON that has a value, and that decoding into the type drops.
// The path has no keys of maps, which are data.
//
// An unknown object may be a new struct or a new map. Under SameData, it is empty if all its members are, as in a
// struct that nobody has set. Under SameState any member is a value, because the keys of a map would be lost.
func (s *Shape) Unknown(data []byte, rule Rule) (path string, found bool) {
	if s == nil {
		return "", false
	}
	return s.unknownIn(&scanner{data: data}, rule)
}

func (s *Shape) unknownIn(in *scanner, rule Rule) (path string, found bool) {
	switch {
	case s == nil || !in.enter('{') && !in.enter('['):
		in.value()
	case s.kind == reflect.Struct:
		return s.unknownMember(in, rule)
	default:
		for !found && in.more() {
			if s.kind == reflect.Map {
				in.skipString()
			}
			path, found = s.element.unknownIn(in, rule)
		}
	}
	return path, found
}

func (s *Shape) unknownMember(in *scanner, rule Rule) (path string, found bool) {
	for i := -1; in.more(); {
		name := in.name()
		if i = s.find(name, i+1); i < 0 {
			if !rule.readsEmpty(in) {
				return string(name), true
			}
		} else if path, found = s.fields[i].shape.unknownIn(in, rule); found {
			return s.fields[i].name + "." + path, true
		}
	}
	return "", false
}

// readsEmpty reports whether the next value is that of a field that nobody has set, and then moves past it.
func (r Rule) readsEmpty(in *scanner) bool {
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
		if r == SameState || isSetEntry || !r.readsEmpty(in) {
			return false
		}
	}
	return true
}
