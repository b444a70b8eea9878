package roundtrip

import (
	"bytes"
	"encoding/json"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode"

	"github.com/cespare/xxhash/v2"
)

// This file hashes the types that encode themselves.

// ofSelfEncoded hashes a value that is written as one string or number by that, which is the same for all its representations.
// It hashes any other by its fields, because a method may add members that it does not read back, such as an age.
func (d *digester) ofSelfEncoded(t *typeInfo, v reflect.Value, depth int) uint64 {
	switch {
	case !v.CanInterface(): // the encoder skips it too
		return 0
	case t.isTime:
		return digestTime(timeOf(v))
	}
	v = addressable(v)
	if v.Kind() == reflect.Map || slices.Contains(d.outer, t) { // a tree is not encoded again at each level
		return d.ofContent(t, v, nil, depth)
	}
	data, err := encode(v.Addr().Interface())
	if err != nil {
		return 0
	}
	if isComposite := data[0] == '{' || data[0] == '['; isComposite && v.Type() != reflect.TypeFor[json.RawMessage]() {
		return d.ofContent(t, v, data, depth)
	}
	if isOneInteger(v) && data[0] == '"' { // the name of ID 0 can differ between processes, and a new field has that ID too
		return 0
	}
	if sum := d.noteNumber(digestWritten(v, data)); sum != t.zeroDigest() {
		return sum
	}
	return 0
}

// ofContent includes the unexported fields of v, without their names. A restore brings them back, or the snapshot is refused.
// data is the JSON of v, or nil.
func (d *digester) ofContent(t *typeInfo, v reflect.Value, data []byte, depth int) uint64 {
	if callsEqual(v, v) { // equal values may then have different fields
		return 0
	}
	d.outer = append(d.outer, t)
	sum := d.ofKind(t, v, depth)
	for _, f := range t.fields {
		if !f.IsExported() && !f.Anonymous && !t.hasLock { // under a lock, a reader may be filling a cache
			sum += d.of(exposed(v.FieldByIndex(f.Index)), depth+1)
		}
	}
	if d.outer = d.outer[:len(d.outer)-1]; len(d.outer) == 0 && len(d.numbers) > 0 {
		sum += d.ofWrittenNumbers(v, data)
	}
	return sum
}

// ofInteger sets aside an integer within a value that encodes itself. It may be an ID that only this process knows,
// such as that of an interned string, so it counts only if the value's method writes it.
func (d *digester) ofInteger(n uint64) uint64 {
	if d.noteNumber(n); len(d.outer) > 0 {
		return 0
	}
	return n
}

// noteNumber returns its argument. Other numbers are noted beside the integers, or an ID would count where it happens to equal one.
func (d *digester) noteNumber(sum uint64) uint64 {
	if len(d.outer) > 0 && sum != 0 {
		d.numbers = append(d.numbers, sum)
	}
	return sum
}

// ofWrittenNumbers hashes the set of numbers that v both holds and writes. data is the JSON of v, or nil.
func (d *digester) ofWrittenNumbers(v reflect.Value, data []byte) (sum uint64) {
	if data == nil {
		data, _ = encode(v.Addr().Interface()) // the snapshot reports the error
	}
	written := appendNumbers(nil, &scanner{data: data})
	slices.Sort(written)
	slices.Sort(d.numbers)
	for _, n := range slices.Compact(d.numbers) {
		if _, found := slices.BinarySearch(written, n); found {
			sum += mix(0, n)
		}
	}
	d.numbers = d.numbers[:0]
	return sum
}

// appendNumbers appends the digests of the numbers in the next value.
func appendNumbers(numbers []uint64, in *scanner) []uint64 {
	switch first := in.peek(); {
	case in.enter('{'), in.enter('['):
		for in.more() {
			numbers = appendNumbers(numbers, in)
		}
	case first == '-' || unicode.IsDigit(rune(first)):
		numbers = append(numbers, digestLiteral(in.value()))
	default:
		in.value()
	}
	return numbers
}

// isOneInteger reports whether v is an integer, or a struct that only wraps one.
func isOneInteger(v reflect.Value) bool {
	if v.Kind() == reflect.Struct && v.NumField() == 1 {
		return isOneInteger(v.Field(0))
	}
	return v.CanInt() || v.CanUint()
}

// digestOwnJSON hashes what a value's own method writes. It returns 0 where two equal values could differ.
func digestOwnJSON(v reflect.Value) uint64 {
	v = addressable(v)
	data, err := encode(v.Addr().Interface())
	if err != nil {
		return 0
	}
	return digestWritten(v, data)
}

// digestWritten is digestOwnJSON for a value with an address, which has just written data.
func digestWritten(v reflect.Value, data []byte) uint64 {
	if data[0] == '"' && describe(v.Type()).holdsMap { // such as gob in base64, in the order of the map
		return 0
	}
	sum := digestJSON(&scanner{data: data})
	again, err := encode(v.Addr().Interface()) // a method that encrypts never writes the same twice
	if err == nil && (bytes.Equal(data, again) || sum == digestJSON(&scanner{data: again})) {
		return sum
	}
	return 0
}

// digestJSON ignores the order of members, of elements, and of the words in a string. A method may take each from a map.
func digestJSON(in *scanner) (sum uint64) {
	switch {
	case in.enter('{'):
		for in.more() {
			sum += digestMember(digestName(string(in.name())), digestJSON(in))
		}
	case in.enter('['):
		for in.more() {
			sum += mix(0, digestJSON(in))
		}
	case in.peek() == '"':
		return digestText(in.name())
	default:
		return digestLiteral(in.value())
	}
	return sum
}

func digestText(text []byte) (sum uint64) {
	var t time.Time
	if mayBeTime := len(text) > len(time.DateTime) && text[len(time.DateOnly)] == 'T'; mayBeTime && t.UnmarshalText(text) == nil {
		return digestTime(t)
	}
	isSeparator := func(r rune) bool {
		return !unicode.IsLetter(r) && !unicode.IsDigit(r) && !strings.ContainsRune("-_.", r)
	}
	for word := range bytes.FieldsFuncSeq(text, isSeparator) {
		sum += xxhash.Sum64(word)
	}
	for _, r := range string(text) {
		if isSeparator(r) {
			sum += mix(0, uint64(r))
		}
	}
	return sum
}

func digestLiteral(literal []byte) uint64 {
	switch string(literal) {
	case "null", "false":
		return 0
	case "true":
		return 1
	}
	if n, err := strconv.ParseInt(string(literal), 10, 64); err == nil {
		return uint64(n)
	}
	if f, err := strconv.ParseFloat(string(literal), 64); err == nil && fitsFloat(json.Number(literal)) {
		return digestFloat(f)
	}
	return xxhash.Sum64(literal)
}
