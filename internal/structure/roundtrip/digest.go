package roundtrip

import (
	"bytes"
	"encoding/json"
	"math"
	"net/url"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode"

	"github.com/cespare/xxhash/v2"
)

// Digest hashes the data that the JSON of a state holds. It returns false for a state that is nested too deeply, as a cycle is.
//
// A false alarm stops all snapshots, so it ignores what can differ between equal copies, or between two versions of a program:
// fields that are zero or empty, the order of fields and the case of their names, pointers, the types of numbers, time zones,
// and what a type's own method adds or reorders. Releases compare their digests with each other, so the function must not change.
func Digest[S any](state *S) (sum uint64, ok bool) {
	var d digester
	sum = d.of(reflect.ValueOf(state).Elem(), 0)
	return sum, !d.tooDeep
}

const maxDigestDepth = 2000

type digester struct {
	tooDeep bool
	outer   []*typeInfo // of the values that ofContent is within
}

// of returns 0 for a value that holds no data.
func (d *digester) of(v reflect.Value, depth int) uint64 {
	if d.tooDeep = d.tooDeep || depth > maxDigestDepth; d.tooDeep || !v.IsValid() {
		return 0
	}
	t := describe(v.Type())
	if t.encodes && t.decodes {
		return d.ofSelfEncoded(t, v, depth)
	}
	return d.ofKind(t, v, depth)
}

func (d *digester) ofKind(t *typeInfo, v reflect.Value, depth int) (sum uint64) {
	switch v.Kind() {
	case reflect.Pointer, reflect.Interface:
		return d.of(v.Elem(), depth+1)
	case reflect.Struct:
		for i, f := range t.members {
			if !isEscapingHint(v, f) {
				sum += digestMember(t.names[i], d.of(fieldAt(v, f.index), depth+1))
			}
		}
	case reflect.Map:
		return d.ofEntries(v, depth)
	case reflect.Slice:
		if v.Len() == 0 {
			return 0
		}
		if v.Type().Elem() == reflect.TypeFor[byte]() {
			return xxhash.Sum64(v.Bytes())
		}
		return mix(d.ofElements(v, depth), uint64(v.Len()))
	case reflect.Array:
		return d.ofElements(v, depth)
	default:
		return digestScalar(v)
	}
	return sum
}

// isEscapingHint reports whether a member of a struct is a field of a URL that a restore may drop: see isIdleEscaping.
func isEscapingHint(v reflect.Value, f field) bool {
	if !isEscapingName(f.name) {
		return false
	}
	owner := reflect.Indirect(fieldAt(v, f.index[:len(f.index)-1]))
	return owner.IsValid() && owner.Type() == reflect.TypeFor[url.URL]()
}

// ofEntries is separate from ofKind, because the variables that its loop captures move to the heap.
func (d *digester) ofEntries(v reflect.Value, depth int) (sum uint64) {
	for key, value := range entriesOf(v) {
		sum += mix(d.of(key, depth+1), d.of(value, depth+1))
	}
	return sum
}

func (d *digester) ofElements(v reflect.Value, depth int) (sum uint64) {
	for i := range v.Len() {
		if element := d.of(v.Index(i), depth+1); element != 0 {
			sum += mix(uint64(i), element)
		}
	}
	return sum
}

func digestScalar(v reflect.Value) uint64 {
	switch {
	case v.Kind() == reflect.String && v.Len() > 0:
		return xxhash.Sum64String(v.String())
	case v.Kind() == reflect.Bool && v.Bool():
		return 1
	case v.CanInt():
		return uint64(v.Int())
	case v.CanUint():
		return v.Uint()
	case v.CanFloat():
		return digestFloat(v.Float())
	}
	return 0
}

func digestFloat(f float64) uint64 {
	switch {
	case math.IsNaN(f): // its bits depend on the processor
		return 1
	case f == math.Trunc(f) && math.Abs(f) < 1<<63:
		return uint64(int64(f))
	}
	return math.Float64bits(f)
}

func digestName(name string) uint64 { return xxhash.Sum64String(strings.ToLower(name)) }

func digestMember(name, value uint64) uint64 {
	if value == 0 {
		return 0
	}
	return mix(name, value)
}

func digestTime(t time.Time) uint64 {
	if t.IsZero() {
		return 0
	}
	return mix(uint64(t.Unix()), uint64(t.Nanosecond()))
}

// mix combines two numbers in order, with the finalizer of SplitMix64.
func mix(a, b uint64) uint64 {
	scramble := func(x uint64) uint64 {
		x += 0x9e3779b97f4a7c15
		x = (x ^ x>>30) * 0xbf58476d1ce4e5b9
		x = (x ^ x>>27) * 0x94d049bb133111eb
		return x ^ x>>31
	}
	return scramble(scramble(a) + b)
}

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
		return d.ofContent(t, v, depth)
	}
	data, err := encode(v.Addr().Interface())
	if err != nil {
		return 0
	}
	if isComposite := data[0] == '{' || data[0] == '['; isComposite && v.Type() != reflect.TypeFor[json.RawMessage]() {
		return d.ofContent(t, v, depth)
	}
	if sum := digestWritten(v, data); sum != t.zeroDigest() {
		return sum
	}
	return 0
}

// ofContent includes the unexported fields of v, without their names. A restore brings them back, or the snapshot is refused.
func (d *digester) ofContent(t *typeInfo, v reflect.Value, depth int) uint64 {
	if callsEqual(v, v) { // equal values may then have different fields
		return 0
	}
	d.outer = append(d.outer, t)
	defer func() { d.outer = d.outer[:len(d.outer)-1] }()
	sum := d.ofKind(t, v, depth)
	for _, f := range t.fields {
		if !f.IsExported() && !f.Anonymous && !t.hasLock { // under a lock, a reader may be filling a cache
			sum += d.of(exposed(v.FieldByIndex(f.Index)), depth+1)
		}
	}
	return sum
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
