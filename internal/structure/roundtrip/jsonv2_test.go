package roundtrip

import (
	"encoding/json"
	"encoding/json/jsontext"
	jsonv2 "encoding/json/v2"
	"reflect"
	"strconv"
	"strings"
	"testing"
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

func TestOnlyReplacedBytesAreRefused(t *testing.T) {
	check(t, box[defaulted]{defaulted{"\xff"}}, altered, "invalid UTF-8")
	check(t, box[any]{text{"\xff"}}, altered, "")
	check(t, box[text]{text{"\ufffd"}}, kept, "")
	check(t, []json.RawMessage{[]byte("\"\xff\""), []byte("\"\ufffd\"")}, kept, "")
}

func TestTagsAreReadAsTheDecoderReadsThem(t *testing.T) {
	tags := []string{"", "a", "€", "a b", `a\b`, `a-b"`, `1\`, `'a'`, "-,", "a,case:strict", ",case:ignore", ",embed", "a,embed", ",omitempty,embed"}
	names := []string{"F", "f", "a", "A", "€", "a b", "a-b", "1", "-", "V", "other"}
	for _, typ := range []reflect.Type{reflect.TypeFor[int](), reflect.TypeFor[*box[int]](), reflect.TypeFor[counts](), reflect.TypeFor[map[int]int](), reflect.TypeFor[jsontext.Value]()} {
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
