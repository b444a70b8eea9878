package roundtrip

import (
	"encoding/json"
	"math"
	"math/rand/v2"
	"reflect"
	"strconv"
	"testing"
	"time"

	"github.com/copycat-replication/copycat/internal/testing/long"
)

type (
	octet  byte
	chain  struct{ Next *chain }
	lossy  int // encodes as 0
	odd    int // omitzero omits the even values
	folded string
)

func (lossy) MarshalJSON() ([]byte, error)  { return []byte("0"), nil }
func (n odd) IsZero() bool                  { return n%2 == 0 }
func (folded) MarshalText() ([]byte, error) { return []byte("same"), nil }

// samples has the values of the types from which generator builds others. Each list has one type.
var samples = [][]reflect.Value{
	valuesOf(false, true),
	valuesOf(0, -1, math.MaxInt),
	valuesOf[uint64](0, math.MaxUint64),
	valuesOf[octet](0, 255),
	valuesOf[byte](0, 255),
	valuesOf(0, math.Copysign(0, -1), 0.1, math.MaxFloat64, math.SmallestNonzeroFloat64, math.NaN()),
	valuesOf[float32](0, 0.1, math.MaxFloat32, 7.038531e-26),
	valuesOf("", "a", "A", "<\x00\u2028>", "\xff", "\xed\xa0\x80", "\ufffd", `\ufffd`),
	valuesOf[odd](0, 1, 2),
	valuesOf[lossy](0, 1),
	valuesOf[folded]("", "a"),
	valuesOf[appended](0, 1),
	valuesOf[json.Number]("", "1e3"),
	valuesOf[any](nil, int64(1<<53+1), "a"),
	valuesOf(secret{}, secret{1}),
	valuesOf(inner{}, inner{1, 2}),
	valuesOf(text{}, text{"\xff"}),
	valuesOf(time.Time{}, time.Unix(1e9, 0)),
	valuesOf(chain{}, chain{&chain{}}),
	valuesOf(new(new((*int)(nil)))),
	valuesOf(struct {
		inner
		A int
	}{inner{A: 1}, 2}),
}

const usualSamples = 9 // the first ones

func valuesOf[T any](values ...T) (all []reflect.Value) {
	for i := range values {
		all = append(all, reflect.ValueOf(&values[i]).Elem())
	}
	return all
}

// generator makes random types, and random values of them.
type generator struct {
	*rand.Rand
	samples [][]reflect.Value
}

func (g generator) newType(depth int) reflect.Type {
	if depth == 0 {
		return g.samples[g.IntN([]int{usualSamples, len(g.samples)}[g.IntN(2)])][0].Type()
	}
	element := g.newType(g.IntN(depth))
	switch key := g.newType(0); g.IntN(6) {
	case 0:
		return reflect.PointerTo(element)
	case 1:
		return reflect.SliceOf(element)
	case 2:
		return reflect.ArrayOf(g.IntN(3), element)
	case 3:
		if key.Comparable() {
			return reflect.MapOf(key, element)
		}
	}
	tags := []string{"", "", "", "a", "A", "F0", "f1", "-", "-,", "<", `\`, ",omitempty", "a,omitempty", ",omitzero", ",string", "€", `a"`, ",embed", "a,case:strict"}
	var fields []reflect.StructField
	for i := range g.IntN(4) {
		tag := reflect.StructTag("json:" + strconv.Quote(tags[g.IntN(len(tags))]))
		fields = append(fields, reflect.StructField{Name: "F" + strconv.Itoa(i), Type: g.newType(g.IntN(depth)), Tag: tag})
	}
	return reflect.StructOf(fields)
}

func (g generator) newValue(t reflect.Type) reflect.Value {
	for _, values := range g.samples {
		if values[0].Type() == t {
			return values[g.IntN(len(values))]
		}
	}
	v := reflect.New(t).Elem()
	if g.IntN(5) == 0 {
		return v
	}
	switch t.Kind() {
	case reflect.Pointer:
		v.Set(reflect.New(t.Elem()))
		v.Elem().Set(g.newValue(t.Elem()))
	case reflect.Slice:
		v.Set(reflect.MakeSlice(t, g.IntN(3), 2))
		fallthrough
	case reflect.Array:
		for i := range v.Len() {
			v.Index(i).Set(g.newValue(t.Elem()))
		}
	case reflect.Map:
		v.Set(reflect.MakeMap(t))
		for range g.IntN(3) {
			v.SetMapIndex(g.newValue(t.Key()), g.newValue(t.Elem()))
		}
	default:
		for i := range t.NumField() {
			v.Field(i).Set(g.newValue(t.Field(i).Type))
		}
	}
	return v
}

func TestShortcutAcceptsOnlyWhatTheFullCheckAccepts(t *testing.T) {
	g := generator{rand.New(rand.NewPCG(1, 0)), samples}
	var shortcuts, refusals int
	types := long.Size(1000, 20_000)
	for range types {
		typ := g.newType(g.IntN(4))
		for range 4 {
			value, back := g.newValue(typ), reflect.New(typ)
			data, err := json.Marshal(value.Addr().Interface())
			if err != nil {
				continue
			}
			altered := json.Unmarshal(data, back.Interface()) != nil || new(comparison).compare(value, back.Elem()) != nil
			switch accepted := survives(typ, data); {
			case accepted && altered:
				t.Fatalf("the shortcut accepts %#v, which JSON alters: %s", value, data)
			case accepted:
				shortcuts++
			case altered:
				refusals++
			}
		}
	}
	if shortcuts < types || refusals < types/10 {
		t.Errorf("only %d shortcuts and %d refusals", shortcuts, refusals)
	}
}

func TestValueTooDeepToDecodeIsRefused(t *testing.T) {
	var deep chain
	for range 10_001 {
		deep = chain{new(deep)}
	}
	if _, err := Marshal(deep); err == nil {
		t.Error("Marshal accepts it")
	}
}

func TestPlainValueIsNotDecoded(t *testing.T) {
	type order struct {
		Account string `json:"account,omitempty"`
		Tags    []string
		Limits  map[string]*float64
	}
	value := order{"a", []string{"web", "gift"}, map[string]*float64{"day": new(1.5)}}
	allocations := func(marshal func(order) ([]byte, error)) float64 {
		return testing.AllocsPerRun(100, func() {
			if _, err := marshal(value); err != nil {
				t.Error(err)
			}
		})
	}
	if short, full := allocations(Marshal), allocations(marshalState); short > full/2 {
		t.Errorf("%v allocations, and %v with the full check", short, full)
	}
}

// BenchmarkMarshal compares the check of a plain value with the bare encoder, and times that of a state.
func BenchmarkMarshal(b *testing.B) {
	type order struct {
		Account string
		Amount  int
		Tags    []string
	}
	value, state := order{"account-1", 250, []string{"web", "gift"}}, map[int]*order{}
	for i := range 10_000 {
		state[i] = &order{"account-1", i, []string{"web", "gift"}}
	}
	for name, marshal := range map[string]func() ([]byte, error){
		"json":  func() ([]byte, error) { return json.Marshal(new(value)) },
		"plain": func() ([]byte, error) { return Marshal(value) },
		"state": func() ([]byte, error) { return marshalState(state) },
	} {
		b.Run(name, func(b *testing.B) {
			b.ReportAllocs()
			for b.Loop() {
				if _, err := marshal(); err != nil {
					b.Fatal(err)
				}
			}
		})
	}
}
