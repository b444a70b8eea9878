package roundtrip

import (
	"math"
	"net/url"
	"reflect"
	"strings"
	"time"

	"github.com/cespare/xxhash/v2"
)

// Digest hashes the data that the JSON of a state holds. It returns false for a state that is nested too deeply, as a cycle is.
//
// A false alarm stops all snapshots, so it ignores what can differ between equal copies, or between two versions of a program:
// fields that are zero or empty, the order of fields and the case of their names, pointers, the types of numbers, time zones,
// and what a type's own method adds, reorders or translates. Releases compare their digests with each other, so the function must not change.
func Digest[S any](state *S) (sum uint64, ok bool) {
	var d digester
	sum = d.of(reflect.ValueOf(state).Elem(), 0)
	return sum, !d.tooDeep
}

const maxDigestDepth = 2000

type digester struct {
	tooDeep bool
	outer   []*typeInfo // of the values that ofContent is within
	numbers []uint64    // the digests of the numbers that the outermost of those holds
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
		return mix(d.ofElements(v, depth), d.ofInteger(uint64(v.Len())))
	case reflect.Array:
		return d.ofElements(v, depth)
	default:
		return d.ofScalar(v)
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

func (d *digester) ofScalar(v reflect.Value) uint64 {
	switch {
	case v.Kind() == reflect.String && v.Len() > 0:
		return xxhash.Sum64String(v.String())
	case v.Kind() == reflect.Bool && v.Bool():
		return 1
	case v.CanInt():
		return d.ofInteger(uint64(v.Int()))
	case v.CanUint():
		return d.ofInteger(v.Uint())
	case v.CanFloat():
		return d.noteNumber(digestFloat(v.Float()))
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
