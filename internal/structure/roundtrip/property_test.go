package roundtrip

import (
	"encoding/json"
	"fmt"
	"log/slog"
	"math/big"
	"math/rand/v2"
	"net"
	"net/netip"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"
	"uuid"

	"github.com/copycat-replication/copycat/internal/testing/long"
)

// selfEncodingSamples adds the standard library's types with their own methods, and some of a program's.
func selfEncodingSamples() [][]reflect.Value {
	at := time.Unix(1774684800, 1)
	times := []time.Time{{}, at, at.UTC(), time.Now(), at.In(zone("America/New_York")), at.In(zone("Asia/Tokyo")),
		at.In(time.FixedZone("odd", 3601)), at.In(time.FixedZone("", -19800)), at.AddDate(9000, 0, 0)}
	return slices.Concat(samples[:usualSamples], [][]reflect.Value{
		valuesOf(times...),
		valuesOf(struct{ time.Time }{}, struct{ time.Time }{times[4]}),
		valuesOf(struct{ *time.Time }{}, struct{ *time.Time }{&at}),
		valuesOf[time.Duration](0, time.Hour),
		valuesOf(big.Int{}, *new(big.Int).Lsh(big.NewInt(-1), 99)),
		valuesOf(big.Rat{}, *big.NewRat(2, 1), *big.NewRat(1, 3)),
		valuesOf(big.Float{}, *big.NewFloat(0.1), *new(big.Float).SetInt64(7), *third()),
		valuesOf(nil, json.RawMessage{}, json.RawMessage(`null`), json.RawMessage(`{"a":1}`), json.RawMessage(`[ "<" ]`), json.RawMessage(`{`)),
		valuesOf[json.Number]("", "1e3", "0.10", "x"),
		valuesOf(nil, net.IPv4(10, 0, 0, 1).To4(), net.IPv6loopback, net.IP{1}),
		valuesOf(netip.Addr{}, netip.MustParseAddr("::ffff:1.2.3.4"), netip.MustParseAddr("fe80::1%eth0"), netip.MustParseAddr("fe80::1%\xff")),
		valuesOf(netip.Prefix{}, netip.MustParsePrefix("10.0.0.1/8")),
		valuesOf(netip.AddrPort{}, netip.MustParseAddrPort("[::1]:80")),
		valuesOf(regexp.Regexp{}, *regexp.MustCompile(`a|ab`), *regexp.MustCompilePOSIX(`a|ab`)),
		valuesOf(slog.LevelInfo, slog.LevelError+1),
		valuesOf(uuid.UUID{}, uuid.UUID{1, 2}),
		valuesOf[any](nil, "a", 0.5, 7, int64(1<<53+1), json.Number("0.1234567890123456789012"), json.Number("0.5")),
		valuesOf(account{}, account{10}),
		valuesOf(deaf{}, deaf{1}),
		valuesOf(forgetful{}, forgetful{N: 1}, forgetful{Note: "x"}),
		valuesOf(decimal{}, decimal{big.NewInt(150), 2}),
		valuesOf(nil, set{"a": true, "b": true, "c": true}),
		valuesOf(inner{}, inner{1, 2}),
		valuesOf(text{}, text{"a"}, text{"\xff"}),
	})
}

// observe describes what a program can learn from a value. It shares no code with the comparison, and leaves out the
// conversions that the documentation allows.
func observe(v reflect.Value, isState bool) string {
	held := reflect.New(v.Type())
	held.Elem().Set(v)
	switch x := held.Interface().(type) {
	case *time.Time:
		if isState && x.Location() != time.Local {
			return x.Format(time.RFC3339Nano) + x.AddDate(0, 9, 0).UTC().String()
		}
		return x.Format(time.RFC3339Nano) + x.In(time.FixedZone("", offsetOf(*x))).AddDate(0, 9, 0).UTC().String()
	case *big.Float:
		if isState {
			return fmt.Sprint(x.Text('p', 0), x.Prec(), x.Mode())
		}
		return x.Text('g', -1)
	case *json.RawMessage:
		var document any
		if _ = json.Unmarshal(*x, &document); !isState {
			return fmt.Sprint(document)
		}
		return string(*x)
	case *json.Number:
		if *x == "" && !isState {
			return `"0"`
		}
	case *any:
		if isState {
			return fmt.Sprintf("%T %[1]v", *x)
		}
		return fmt.Sprint(*x)
	case *float64:
		return fmt.Sprint(*x + 0) // -0 equals 0
	case *regexp.Regexp:
		if x.String() == "" {
			return ""
		}
		return x.String() + x.FindString("ab")
	case *decimal:
		return x.rat().String()
	case *account, *deaf, *inner, *text:
		return fmt.Sprint(v)
	case *big.Int, *big.Rat, *net.IP, *netip.Addr, *netip.Prefix, *netip.AddrPort:
		return fmt.Sprint(x)
	}
	return observeParts(v, isState)
}

func observeParts(v reflect.Value, isState bool) string {
	var parts []string
	switch v.Kind() {
	case reflect.Pointer:
		if !v.IsNil() {
			return map[bool]string{true: "&"}[isState] + observe(v.Elem(), isState)
		}
		if !isState { // a pointer to nothing may become nil
			return observe(reflect.Zero(v.Type().Elem()), isState)
		}
	case reflect.Struct:
		for f, part := range v.Fields() {
			if f.Tag.Get("json") != "-" && f.IsExported() {
				parts = append(parts, observe(part, isState))
			}
		}
	case reflect.Slice, reflect.Array:
		for _, element := range v.Seq2() {
			parts = append(parts, observe(element, isState))
		}
	case reflect.Map:
		for key, element := range v.Seq2() {
			parts = append(parts, observe(key, isState)+":"+observe(element, isState))
		}
		if slices.Sort(parts); isState && v.Type().Name() == "" {
			parts = append(parts, fmt.Sprint(v.IsNil()))
		}
	default:
		return fmt.Sprintf("%#v", v)
	}
	return fmt.Sprint(parts)
}

// roundTrip is Marshal and Unmarshal for a type that exists only at run time.
func roundTrip(value reflect.Value, r rule) (back reflect.Value, err error) {
	back = reflect.New(value.Type())
	data, err := encode(value.Addr().Interface())
	if err == nil {
		err = decode(data, back.Interface())
	}
	switch {
	case err != nil:
		err = blame(value.Addr().Interface(), err)
	case r == sameState || !survives(value.Type(), data):
		err = checkCopy(value.Addr(), back, data, r)
	}
	return back.Elem(), err
}

func digestOf(t *testing.T, v reflect.Value) uint64 {
	sum, ok := Digest(new(v.Interface()))
	if !ok {
		t.Fatalf("%#v has no digest", v)
	}
	return sum
}

func TestValueIsRefusedByNameOrComesBack(t *testing.T) {
	seed := uint64(0)
	onEachHost(t, func(t *testing.T) {
		seed++
		g := generator{rand.New(rand.NewPCG(seed, 0)), selfEncodingSamples()}
		var accepted, refused int
		types := long.Size(300, 5000)
		for range types {
			fields := []reflect.StructField{{Name: "Other", Type: reflect.TypeFor[bool]()}, {Name: "Field", Type: g.newType(g.IntN(4))}}
			typ := reflect.StructOf(fields)
			newer := reflect.StructOf([]reflect.StructField{fields[1], {Name: "New", Type: g.newType(g.IntN(3)), Tag: `json:",omitzero"`}, fields[0]})
			for _, r := range []rule{sameData, sameState, sameData, sameState} {
				value := g.newValue(typ)
				back, err := roundTrip(value, r)
				if err != nil {
					if refused++; !strings.Contains(err.Error(), ").Field") {
						t.Fatalf("the error names no field: %v", err)
					}
					continue
				}
				accepted++
				if was, is := observe(value, r == sameState), observe(back, r == sameState); was != is {
					t.Fatalf("rule %d: %v\n%s comes back as\n%s", r, typ, was, is)
				}
				if r == sameState {
					expectEqualDigests(t, value, back, newer)
				}
			}
		}
		if accepted < 2*types || refused < types/4 {
			t.Errorf("%d values were accepted, and %d refused", accepted, refused)
		}
	})
}

// expectEqualDigests compares a state with its restored copy, its clone, and the copy of a version that has added a field.
func expectEqualDigests(t *testing.T, state, restored reflect.Value, newerType reflect.Type) {
	newer := reflect.New(newerType)
	if data, err := encode(state.Addr().Interface()); err != nil || decode(data, newer.Interface()) != nil {
		t.Fatalf("%v cannot read %s: %v", newerType, data, err)
	}
	clone := reflect.ValueOf(Clone(state.Interface()))
	for i, other := range []reflect.Value{restored, clone, newer} {
		if digestOf(t, state) != digestOf(t, other) {
			t.Fatalf("copy %d of %#v has another digest: %#v", i, state, other)
		}
	}
}
