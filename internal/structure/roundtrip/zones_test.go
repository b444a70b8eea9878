package roundtrip

import (
	"encoding/json"
	"reflect"
	"testing"
	"time"
)

// mailStamp has an offset without a colon.
type mailStamp struct{ time.Time }

func (s mailStamp) MarshalJSON() ([]byte, error) { return json.Marshal(s.Format(time.RFC1123Z)) }

func (s *mailStamp) UnmarshalJSON(data []byte) (err error) {
	s.Time, err = time.Parse(`"`+time.RFC1123Z+`"`, string(data))
	return err
}

// login writes one time with its offset, and the others as Unix times.
type login struct {
	began   time.Time
	expires map[string]time.Time
}

type loginJSON struct {
	Began   time.Time
	Expires map[string]int64
}

func (l login) MarshalJSON() ([]byte, error) {
	out := loginJSON{l.began, map[string]int64{}}
	for token, at := range l.expires {
		out.Expires[token] = at.Unix()
	}
	return json.Marshal(out)
}

func (l *login) UnmarshalJSON(data []byte) error {
	var in loginJSON
	err := json.Unmarshal(data, &in)
	*l = login{in.Began, map[string]time.Time{}}
	for token, unix := range in.Expires {
		l.expires[token] = time.Unix(unix, 0)
	}
	return err
}

func expectDecoded[T any](t *testing.T, data string, want T) {
	t.Helper()
	var got T
	if err := Unmarshal([]byte(data), &got); err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("%s decodes to %v, want %v: %v", data, got, want, err)
	}
}

func TestOwnLayoutsDecodeAlikeOnEveryHost(t *testing.T) {
	utc := time.Unix(1774684800, 0).UTC()
	berlin := utc.In(time.FixedZone("", 3600))
	onEachHost(t, func(t *testing.T) {
		expectDecoded(t, `"Sat, 28 Mar 2026 09:00:00 +0100"`, mailStamp{berlin})
		expectDecoded(t, `{"V":["Sat, 28 Mar 2026 08:00:00 +0000"]}`, box[[]mailStamp]{[]mailStamp{{utc}}})
		expectDecoded(t, `{"a":1774684800,"b":1774684800}`, map[string]seconds{"a": seconds(utc), "b": seconds(utc)})
		expectDecoded(t, `{"Began":"2026-03-28T09:00:00+01:00","Expires":{"a":1774684800}}`, login{berlin, map[string]time.Time{"a": utc}})
	})
}

// In UTC, the type would write another time of day.
func TestTimeThatIsReadInTheHostsZoneKeepsItsText(t *testing.T) {
	onEachHost(t, func(t *testing.T) {
		var got wallClock
		err := Unmarshal([]byte(`"2026-03-28 00:00:00"`), &got)
		if err != nil || got.Format(time.DateTime) != "2026-03-28 00:00:00" || got.Location() != fixedZone(offsetOf(got.Time)) {
			t.Errorf("got %v in %q: %v", got, got.Location(), err)
		}
	})
}

func TestStateIsRefusedIfAUnixTimeWouldLoseItsOffset(t *testing.T) {
	check(t, seconds(time.Unix(1774684800, 0).In(time.FixedZone("", 3600))), converted, "convert it to UTC")
}
