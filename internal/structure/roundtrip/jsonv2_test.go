package roundtrip

import (
	"encoding/json"
	"encoding/json/jsontext"
	jsonv2 "encoding/json/v2"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"
)

// These tests cover the rules that encoding/json takes from encoding/json/v2.

type (
	streamed  struct{ n int }
	appended  int // encodes as "same"
	defaulted struct{ Name string }
)

func (s streamed) MarshalJSONTo(to *jsontext.Encoder) error {
	return jsonv2.MarshalEncode(to, box[int]{s.n})
}

func (s *streamed) UnmarshalJSONFrom(from *jsontext.Decoder) error {
	var b box[int]
	err := jsonv2.UnmarshalDecode(from, &b)
	s.n = b.V
	return err
}

func (appended) AppendText(to []byte) ([]byte, error) { return append(to, "same"...), nil }

func (d *defaulted) UnmarshalJSON(data []byte) error {
	return json.Unmarshal(data, (*struct{ Name string })(d))
}

func TestEveryEncodingMethodCounts(t *testing.T) {
	check(t, box[streamed]{streamed{7}}, kept, "")
	check(t, box[any]{streamed{7}}, converted, ".V")
	check(t, box[appended]{7}, altered, "cannot be decoded again")
	if path, found := ShapeOf[box[streamed]]().Unknown([]byte(`{"V":{"V":7}}`), NotNull); found {
		t.Errorf("%s is unknown, but the type decodes itself", path)
	}
}

// tags encodes itself through encoding/json, which replaces bytes before the codec sees them.
type tags struct{ set map[string]bool }

func (s tags) MarshalJSON() ([]byte, error) { return json.Marshal(s.set) }

func (s *tags) UnmarshalJSON(data []byte) error {
	return json.Unmarshal(data, &s.set)
}

func newTags(name string) *tags {
	return &tags{set: map[string]bool{name: true}}
}

func TestOnlyReplacedBytesAreRefused(t *testing.T) {
	check(t, stamp{zone: "caf\xe9"}, altered, "invalid UTF-8")
	check(t, map[int]stamps{1: {zones: []string{"", "\xe9"}}}, altered, "invalid UTF-8")
	check(t, newTags("\xe9"), altered, "invalid UTF-8")
	check(t, box[any]{newTags("\xe9")}, altered, "")
	check(t, []*tags{newTags("\ufffd"), nil}, kept, "")
	check(t, box[any]{[]any{(*tags)(nil), stamp{zone: "\ufffd"}}}, converted, ".V")
	check(t, box[defaulted]{defaulted{"\xff"}}, altered, "invalid UTF-8")
	check(t, box[any]{text{"\xff"}}, altered, "")
	check(t, box[text]{text{"\ufffd"}}, kept, "")
	check(t, []json.RawMessage{[]byte("\"\xff\""), []byte("\"\ufffd\"")}, kept, "")
}

func TestTagsAreReadAsTheDecoderReadsThem(t *testing.T) {
	tags := []string{"", "a", "€", "a b", `a\b`, `a-b"`, `1\`, `'a'`, "-,", "a,case:strict", ",case:ignore", ",embed", "a,embed", ",omitempty,embed"}
	names := []string{"F", "f", "a", "A", "€", "a b", "a-b", "1", "-", "V", "other"}
	for _, typ := range []reflect.Type{reflect.TypeFor[int](), reflect.TypeFor[*box[int]](), reflect.TypeFor[counts](), reflect.TypeFor[map[int]int](), reflect.TypeFor[map[folded]int](), reflect.TypeFor[jsontext.Value]()} {
		for _, tag := range tags {
			outer := reflect.StructOf([]reflect.StructField{{Name: "F", Type: typ, Tag: reflect.StructTag("json:" + strconv.Quote(tag))}})
			shape := shapeOf(outer, map[reflect.Type]*Shape{})
			for _, name := range names {
				data := []byte(`{"` + name + `":true}`)
				err := jsonv2.Unmarshal(data, reflect.New(outer).Interface(), json.DefaultOptionsV1(), jsonv2.RejectUnknownMembers(true))
				isDropped := err != nil && strings.Contains(err.Error(), "unknown field")
				if _, found := shape.Unknown(data, NotNull); found != isDropped {
					t.Errorf("%v, %s: unknown is %t, but the decoder says %v", outer, data, found, err)
				}
			}
		}
	}
}

// window encodes only a part of its data, in another order.
type window struct {
	Items []string
	Skip  int `json:"-"`
	seen  map[string]bool
}

func (w window) MarshalJSON() ([]byte, error) {
	return json.Marshal(slices.Sorted(slices.Values(w.Items[w.Skip:])))
}
func (w *window) UnmarshalJSON(data []byte) error { return json.Unmarshal(data, &w.Items) }

// pairKey is the usual way to make a struct the key of a map.
type pairKey struct{ A, B string }

func (k pairKey) MarshalText() ([]byte, error) { return json.Marshal(struct{ A, B string }(k)) }
func (k *pairKey) UnmarshalText(data []byte) error {
	return json.Unmarshal(data, (*struct{ A, B string })(k))
}

func TestOnlyEncodedTextCounts(t *testing.T) {
	check(t, window{Items: []string{"z\xe9", "a"}}, altered, "invalid UTF-8")
	check(t, map[pairKey]int{{"a", "\xe9"}: 1}, altered, "")
	check(t, map[pairKey]int{{"a", "\ufffd"}: 1}, kept, "")
	check(t, window{Items: []string{"\xff", "caf\ufffd"}, Skip: 1, seen: map[string]bool{"\xfe\xfe": true}}, converted, ".Items: the methods")
	check(t, box[any]{struct{ *window }{&window{Items: []string{"\ufffd"}}}}, converted, ".V")

	cycle := &loop{Text: "\ufffd"}
	cycle.Next = cycle
	check(t, cycle, kept, "")
}

// loop builds a cycle when it is decoded.
type loop struct {
	Text string
	Next *loop
	At   time.Time
}

func (l loop) MarshalJSON() ([]byte, error) { return json.Marshal(l.Text) }

func (l *loop) UnmarshalJSON(data []byte) error {
	l.Next = l
	return json.Unmarshal(data, &l.Text)
}

type lazy struct{ N *int }

func (l *lazy) MarshalText() ([]byte, error) { return fmt.Append(nil, *l.N), nil }

func TestMethodThatTheEncoderSkipsMayPanic(t *testing.T) {
	check(t, map[string]lazy{"\ufffd": {}}, kept, "")
}

func TestSearchIsBoundedAndEntersNothingShared(t *testing.T) {
	type locked struct {
		sync.Mutex
		Hits map[string]bool
	}
	value := &struct {
		Locked  locked
		Foreign *box[string]
		Guarded struct {
			Lock *sync.Mutex
			Name string
		}
		Ignored  []string `json:"-"`
		Long     []string
		index    map[string]bool
		Optional *string
		own      []fmt.Stringer
	}{
		Locked: locked{Hits: map[string]bool{"locked": true}}, Foreign: &box[string]{"foreign"}, Ignored: []string{"ignored"}, Long: make([]string, 100),
		index: map[string]bool{"shared": true}, Optional: new("optional"), own: []fmt.Stringer{json.Number("own")},
	}
	if got := slices.Sorted(stringsIn(reflect.ValueOf(value), 100)); !slices.Equal(got, []string{"optional", "own"}) {
		t.Errorf("found %q", got)
	}
}

func TestDecodingErrorNamesNoKey(t *testing.T) {
	for data, want := range map[string]string{
		`{"List":[{"L":"x"}]}`:                                "tree.List.L of",
		`{"Next":{"ByName":{"secret@example.com":{"L":""}}}}`: "tree.Next.ByName.L of",
		`{"ByName":{"secret":1}}`:                             "tree.ByName of",
	} {
		_, ofState := new(StateCodec[tree]).Decode([]byte(data))
		for _, err := range []error{ofState, Unmarshal([]byte(data), new(tree))} {
			if err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "secret") {
				t.Errorf("%s: %v; want %q", data, err, want)
			}
		}
	}
}

func TestEmbeddedMapIsScannedAndRestored(t *testing.T) {
	type open struct {
		N    int
		Rest map[string]part `json:",embed"`
	}
	if path, _ := ShapeOf[open]().Unknown([]byte(`{"N":1,"ann":{"New":1}}`), NotNull); path != "*.New" {
		t.Errorf("found %q, want *.New", path)
	}
	restoresExactly(t, NewStateCodec(open{}), open{1, map[string]part{"ann": {N: 2}}})
	restoresExactly(t, NewStateCodec(open{Rest: map[string]part{}}), open{1, map[string]part{}})
	restoresExactly(t, NewStateCodec(open{Rest: map[string]part{}}), open{1, map[string]part{"ann": {N: 2}}})
}

func TestEmptiedEmbeddedMap(t *testing.T) {
	type open struct {
		N    int
		Rest counts `json:",embed"`
	}
	filled := NewStateCodec(box[open]{open{Rest: seeded()}})
	restoresExactly(t, filled, box[open]{open{1, counts{}}})
	restoresExactly(t, filled, box[open]{open{1, counts{"": 2}}})
	if _, err := filled.Encode(new(box[open])); !errors.Is(err, errNilMap) {
		t.Errorf("a nil map that Initial makes: %v", err)
	}
	check(t, open{1, counts{}}, converted, "set it to nil")
}

func TestNamesThatDifferInCaseAreMatchedAsByTheDecoder(t *testing.T) {
	type deep struct{ Item box[int] }
	type outer struct {
		deep
		ITEM left
		ITem right
	}
	for _, member := range []string{"V", "L", "R"} {
		data := []byte(`{"item":{"` + member + `":1}}`)
		err := jsonv2.Unmarshal(data, new(outer), json.DefaultOptionsV1(), jsonv2.RejectUnknownMembers(true))
		if _, found := ShapeOf[outer]().Unknown(data, NotNull); found != (err != nil) {
			t.Errorf("%s: unknown is %t, but the decoder says %v", data, found, err)
		}
	}
}
