package roundtrip

import (
	"container/list"
	"encoding/json"
	"fmt"
	"maps"
	"math/big"
	"net/netip"
	"net/url"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/structpb"
	"google.golang.org/protobuf/types/known/timestamppb"
)

// account keeps its balance with methods on the pointer.
type account struct{ balance int }

func (a *account) MarshalJSON() ([]byte, error)    { return json.Marshal(box[int]{a.balance}) }
func (a *account) UnmarshalJSON(data []byte) error { return unbox(data, &a.balance) }

func unbox[T any](data []byte, to *T) error {
	var b box[T]
	err := json.Unmarshal(data, &b)
	*to = b.V
	return err
}

func TestPointerMethodsAreNotCalledInAMap(t *testing.T) {
	check(t, []account{{10}}, kept, "")
	check(t, map[string]*account{"ann": {10}}, kept, "")
	check(t, map[string]account{"ann": {}}, kept, "")
	check(t, map[string]account{"ann": {10}}, altered, "store pointers in the map")
	check(t, map[string]box[[1]account]{"ann": {[1]account{{10}}}}, altered, `["ann"].V[0]`)
	check(t, box[map[string]big.Int]{map[string]big.Int{"ann": *big.NewInt(1)}}, altered, `.V["ann"]: `)
}

// forgetful has methods that leave out two fields.
type forgetful struct {
	N      int
	Note   string
	cache  string
	Tagged string `json:"-"`
}

func (f forgetful) MarshalJSON() ([]byte, error)     { return json.Marshal(f.N) }
func (f *forgetful) UnmarshalJSON(data []byte) error { return json.Unmarshal(data, &f.N) }

// deaf writes a field that it does not read.
type deaf struct{ n int }

func (d deaf) MarshalJSON() ([]byte, error) { return json.Marshal(d.n) }
func (*deaf) UnmarshalJSON([]byte) error    { return nil }

// checked only decodes itself, and fills in a default.
type checked struct {
	Port  int
	extra int
}

func (c *checked) UnmarshalJSON(data []byte) error {
	type plain checked
	err := json.Unmarshal(data, (*plain)(c))
	c.Port = max(c.Port, 80)
	return err
}

// date drops the time of day.
type date struct{ time.Time }

func (d date) MarshalJSON() ([]byte, error) { return json.Marshal(d.Format(time.DateOnly)) }

func (d *date) UnmarshalJSON(data []byte) (err error) {
	d.Time, err = time.Parse(`"`+time.DateOnly+`"`, string(data))
	return err
}

func TestOwnMethodsMayConvertAValueButLoseNoField(t *testing.T) {
	check(t, box[forgetful]{forgetful{N: 1, Tagged: "x"}}, kept, "")
	check(t, box[forgetful]{forgetful{N: 1, Note: "x"}}, altered, ".V.Note: the methods of roundtrip.forgetful")
	check(t, box[forgetful]{forgetful{N: 1, cache: "x"}}, converted, ".V.cache: the methods")
	check(t, box[deaf]{deaf{1}}, altered, ".V.n: the methods")
	check(t, checked{Port: 81}, kept, "")
	check(t, checked{}, converted, ".Port")
	check(t, checked{81, 1}, altered, ".extra")
	check(t, date{time.Date(2026, 1, 2, 0, 0, 0, 0, time.UTC)}, kept, "")
	check(t, date{time.Date(2026, 1, 2, 3, 0, 0, 0, time.UTC)}, converted, ".Time")
	check(t, map[date]inner{{time.Unix(1e9, 0)}: {1, 2}}, altered, "")
}

// decimal has several representations of one number, like those of the usual libraries.
type decimal struct {
	digits *big.Int
	scale  int64
}

func (d decimal) rat() *big.Rat {
	if d.digits == nil {
		return new(big.Rat)
	}
	return new(big.Rat).SetFrac(d.digits, new(big.Int).Exp(big.NewInt(10), big.NewInt(d.scale), nil))
}

func (d decimal) Cmp(other decimal) int { return d.rat().Cmp(other.rat()) }

func (d decimal) MarshalText() ([]byte, error) {
	places, _ := d.rat().FloatPrec()
	return []byte(d.rat().FloatString(places)), nil
}

func (d *decimal) UnmarshalText(text []byte) error {
	whole, fraction, _ := strings.Cut(string(text), ".")
	d.digits, d.scale = new(big.Int), int64(len(fraction))
	return d.digits.UnmarshalText([]byte(whole + fraction))
}

// set is written in the order of its map.
type set map[string]bool

func (s set) MarshalJSON() ([]byte, error) { return json.Marshal(slices.Collect(maps.Keys(s))) }

func (s *set) UnmarshalJSON(data []byte) error {
	var keys []string
	err := json.Unmarshal(data, &keys)
	*s = set{}
	for _, key := range keys {
		(*s)[key] = true
	}
	return err
}

// queue has cycles, and shares memory within itself.
type queue struct {
	order *list.List
	index map[string]*list.Element
}

func newQueue(names ...string) *queue {
	q := &queue{list.New(), map[string]*list.Element{}}
	for _, name := range names {
		q.index[name] = q.order.PushBack(name)
	}
	return q
}

func (q *queue) MarshalJSON() ([]byte, error) {
	var names []any
	for e := q.order.Front(); e != nil; e = e.Next() {
		names = append(names, e.Value)
	}
	return json.Marshal(names)
}

func (q *queue) UnmarshalJSON(data []byte) error {
	var names []string
	err := json.Unmarshal(data, &names)
	*q = *newQueue(names...)
	return err
}

func TestUsualTypesThatEncodeThemselvesAreKept(t *testing.T) {
	check(t, []decimal{{}, {big.NewInt(150), 2}, {big.NewInt(100), 2}}, kept, "")
	check(t, map[string]decimal{"ann": {big.NewInt(-150), 2}}, kept, "")
	check(t, []set{nil, {}, {"a": true}}, kept, "")
	check(t, []big.Rat{{}, *big.NewRat(4, 2), *big.NewRat(1, 3)}, kept, "")
	check(t, []*big.Int{new(big.Int).Sub(big.NewInt(1), big.NewInt(1)), big.NewInt(-1)}, kept, "")
	check(t, []netip.Addr{{}, netip.MustParseAddr("fe80::1%eth0")}, kept, "")
	check(t, regexp.MustCompile(`^a+(?P<b>b|c)*$`), kept, "")
	check(t, timestamppb.Now(), kept, "")
	document, err := structpb.NewStruct(map[string]any{"a": []any{1, nil, "x", map[string]any{}}})
	if err != nil {
		t.Fatal(err)
	}
	check(t, box[*structpb.Struct]{document}, kept, "")

	var names []string
	for i := range 3 * maxPointers {
		names = append(names, fmt.Sprint(i))
	}
	long := newQueue(names...)
	check(t, long, kept, "")
	long.index[names[len(names)/2]].Value = "\xff"
	if _, err := marshalState(long); err == nil {
		t.Error("a difference in the middle of a long list is accepted")
	}
}

func TestStandardTypesThatJSONAlters(t *testing.T) {
	check(t, box[json.RawMessage]{}, converted, ".V: JSON does not bring this value back unset")
	check(t, box[json.Number]{}, converted, ".V: JSON does not bring this value back unset")
	check(t, omit[json.RawMessage]{}, kept, "")
	check(t, box[json.RawMessage]{[]byte(`{ }`)}, converted, ".V: JSON removes the white space")
	check(t, box[*big.Float]{new(big.Float).SetInt64(7)}, kept, "")
	check(t, box[*big.Float]{big.NewFloat(19.99)}, converted, ".V: JSON brings a big.Float")
	check(t, box[*big.Float]{third()}, altered, ".V: JSON brings a big.Float")
	check(t, box[*regexp.Regexp]{regexp.MustCompilePOSIX(`a|ab`)}, altered, ".V")

	shared := set{"a": true}
	check(t, []set{shared, shared}, converted, "[1]: another pointer")
}

func third() *big.Float { return new(big.Float).SetPrec(200).SetRat(big.NewRat(1, 3)) }

func TestEmbeddedPointerWithMethodsDoesNotPanic(t *testing.T) {
	type stamped struct{ *time.Time }
	for _, value := range []stamped{{}, {new(time.Now())}} {
		_, ofValue := Marshal(box[stamped]{value})
		_, ofState := marshalState(box[stamped]{value})
		for _, err := range []error{ofValue, ofState} {
			if err == nil || !strings.Contains(err.Error(), ".V.Time (an embedded pointer") {
				t.Errorf("the error is %v", err)
			}
		}
	}
	if err := Unmarshal([]byte(`"2026-01-02T03:04:05Z"`), new(stamped)); err == nil {
		t.Error("Unmarshal succeeds")
	}
}

// Neither type's methods are promoted, so JSON writes only the exported fields of both.
func TestRivalEmbeddedMethodsAreNotTrusted(t *testing.T) {
	type rivals struct {
		deaf
		forgetful
	}
	type outer struct{ rivals }
	check(t, map[int]outer{1: {rivals{forgetful: forgetful{N: 1}}}}, kept, "")
	check(t, map[int]outer{1: {rivals{deaf: deaf{1}}}}, altered, ".rivals.deaf.n")
}

// nullable writes null unless it is valid, like the wrappers of sql.Null.
type nullable struct {
	V     int
	Valid bool
}

func (n nullable) MarshalJSON() ([]byte, error) {
	if !n.Valid {
		return []byte("null"), nil
	}
	return json.Marshal(n.V)
}

func (n *nullable) UnmarshalJSON(data []byte) error {
	n.Valid = string(data) != "null"
	return json.Unmarshal(data, &n.V)
}

// titled forgets its title, and writes null only because it has no lines.
type titled struct {
	Title string
	Lines []string
}

func (x titled) MarshalJSON() ([]byte, error)     { return json.Marshal(x.Lines) }
func (x *titled) UnmarshalJSON(data []byte) error { return json.Unmarshal(data, &x.Lines) }

func TestValueThatWritesNullHoldsNoData(t *testing.T) {
	type noted struct {
		nullable
		Note string
	}
	check(t, []nullable{{}, {5, true}}, kept, "")
	check(t, box[nullable]{nullable{V: 5}}, converted, ".V.V")
	check(t, box[*nullable]{&nullable{V: 5}}, converted, ".V")
	check(t, noted{nullable: nullable{V: 5}}, converted, ".V")
	check(t, titled{Title: "x"}, altered, ".Title")
	check(t, noted{Note: "x"}, altered, ".Note")
	check(t, box[*noted]{&noted{Note: "x"}}, altered, ".V")
}

// link writes its URL as text, and pathLink forgets how the path was escaped.
type (
	link     struct{ *url.URL }
	pathLink struct{ URL url.URL }
)

func (l link) MarshalJSON() ([]byte, error) { return json.Marshal(box[string]{l.String()}) }

func (l *link) UnmarshalJSON(data []byte) (err error) {
	var address string
	if err = unbox(data, &address); err == nil {
		l.URL, err = url.Parse(address)
	}
	return err
}

func (p pathLink) MarshalText() ([]byte, error) { return []byte(p.URL.Path), nil }

func (p *pathLink) UnmarshalText(text []byte) error {
	p.URL.Path = string(text)
	return nil
}

func TestURLMayLoseOnlyAnEscapingThatItIgnores(t *testing.T) {
	for _, address := range []string{"https://u:p@a.example/b c?d=e#f g", "/a%2Fb"} {
		parsed, err := url.Parse(address)
		if err != nil {
			t.Fatal(err)
		}
		check(t, link{parsed}, kept, "")
		back, err := roundTrip(reflect.ValueOf(&link{parsed}).Elem(), sameData)
		if err == nil && digestOf(t, back) != sumOf(t, link{parsed}) {
			t.Errorf("%s has another digest after a restore", address)
		}
	}
	check(t, pathLink{url.URL{Path: "/a/b", RawPath: "/a%2Fb"}}, altered, ".URL.RawPath")
}
