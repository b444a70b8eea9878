package roundtrip

import (
	"bytes"
	"encoding/json"
)

// scanner walks JSON that encoding/json has accepted, without copying it. json.Decoder would copy each change and
// each snapshot, and does not say whether an unknown field is empty.
type scanner struct {
	data []byte
	at   int
}

// peek skips white space and separators, and returns the first byte of the next token, or 0 at the end.
func (s *scanner) peek() byte {
	for ; s.at < len(s.data); s.at++ {
		if c := s.data[s.at]; c > ' ' && c != ',' && c != ':' {
			return c
		}
	}
	return 0
}

// enter moves into an object or array, if the next value begins with that bracket.
func (s *scanner) enter(bracket byte) bool {
	if s.peek() != bracket {
		return false
	}
	s.at++
	return true
}

// more reports whether the current object or array has another element. Otherwise it moves past its end.
func (s *scanner) more() bool {
	if c := s.peek(); c != '}' && c != ']' {
		return c != 0
	}
	s.at++
	return false
}

// name reads the name of an object's member. It must follow more.
func (s *scanner) name() []byte {
	start := s.at
	if escaped := s.skipString(); !escaped {
		return s.data[start+1 : max(s.at-1, start+1)]
	}
	var name string
	_ = json.Unmarshal(s.data[start:s.at], &name) // the JSON is valid
	return []byte(name)
}

// value reads a whole value.
func (s *scanner) value() []byte {
	first, start := s.peek(), s.at
	switch first {
	case '"':
		s.skipString()
	case '{', '[':
		for s.at++; s.more(); {
			s.value()
		}
	default:
		for s.at < len(s.data) && !endsLiteral(s.data[s.at]) {
			s.at++
		}
	}
	return s.data[start:s.at]
}

func endsLiteral(c byte) bool {
	isBracket := c == '}' || c == ']'
	return isBracket || c == ',' || c <= ' '
}

// skipString moves past a string, and reports whether it has an escape sequence.
func (s *scanner) skipString() (escaped bool) {
	data, at := s.data, s.at+1
	for ; at < len(data) && data[at] != '"'; at++ {
		if data[at] == '\\' {
			escaped = true
			at++
		}
	}
	s.at = min(at+1, len(data))
	return escaped
}

// hasMember reports whether nested objects have a member at a path of names.
func hasMember(data []byte, path []string) bool {
	s := scanner{data: data}
	for isObject := s.enter('{'); isObject && s.more(); {
		name, value := s.name(), s.value()
		if bytes.EqualFold(name, []byte(path[0])) && (len(path) == 1 || hasMember(value, path[1:])) {
			return true
		}
	}
	return false
}
