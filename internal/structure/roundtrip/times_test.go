package roundtrip

import (
	"encoding/json"
	"reflect"
	"testing"
	"time"
	_ "time/tzdata"
)

func zone(name string) *time.Location {
	zone, _ := time.LoadLocation(name) // the database is embedded, and a nil zone panics
	return zone
}

// onEachHost runs a test with several values of time.Local.
func onEachHost(t *testing.T, test func(*testing.T)) {
	defer func(local *time.Location) { time.Local = local }(time.Local)
	for _, name := range []string{"UTC", "Europe/Berlin", "Europe/London", "Asia/Kolkata"} {
		time.Local = zone(name)
		t.Run(name, test)
	}
}

// zoned keeps its zone's name.
type zoned struct{ at time.Time }

func (z zoned) MarshalJSON() ([]byte, error) {
	return json.Marshal(map[string]time.Time{z.at.Location().String(): z.at})
}

func (z *zoned) UnmarshalJSON(data []byte) error {
	var named map[string]time.Time
	err := json.Unmarshal(data, &named)
	for name, at := range named {
		z.at = at.In(zone(name))
	}
	return err
}

// seconds is stored as a Unix time.
type seconds time.Time

func (s seconds) MarshalJSON() ([]byte, error) { return json.Marshal(time.Time(s).Unix()) }

func (s *seconds) UnmarshalJSON(data []byte) error {
	var unix int64
	err := json.Unmarshal(data, &unix)
	*s = seconds(time.Unix(unix, 0))
	return err
}

func TestOrdinaryTimesAreKept(t *testing.T) {
	onEachHost(t, func(t *testing.T) {
		at := time.Unix(1774684800, 0)
		check(t, []time.Time{{}, time.Now(), time.Now().UTC(), at, at.In(time.FixedZone("CET", 3600)), at.In(zone("Asia/Tokyo"))}, kept, "")
		check(t, map[time.Time]int{at.UTC(): 1}, kept, "")
		check(t, zoned{at.In(zone("America/New_York"))}, kept, "")
		check(t, []seconds{seconds(at), seconds(at.UTC())}, kept, "")
		check(t, seconds(at.Add(1)), converted, "round it")
	})
}

func TestTimesThatJSONAlters(t *testing.T) {
	onEachHost(t, func(t *testing.T) {
		newYork := zone("America/New_York")
		for _, year := range []int{2026, 2100} { // within the zone's table, and beyond
			at := time.Date(year, 12, 1, 9, 0, 0, 0, newYork)
			check(t, box[time.Time]{at}, converted, ".V: JSON keeps only the offset")
			check(t, box[struct{ time.Time }]{struct{ time.Time }{at}}, converted, ".V.Time: JSON keeps only the offset")
		}
		check(t, box[time.Time]{time.Date(1850, 1, 1, 0, 0, 0, 0, newYork)}, altered, "another instant") // its offset has seconds
		check(t, box[time.Time]{time.Date(10000, 1, 1, 0, 0, 0, 0, time.UTC)}, altered, ".V: ")
		if _, err := Marshal(map[time.Time]inner{time.Now(): {1, 2}}); err == nil {
			t.Error("the value of a converted key is not checked")
		}
	})
}

// optional and envelope decode a time with their own methods.
type (
	optional[T any] struct{ value T }
	envelope        struct{ Payload any }
)

func (o *optional[T]) UnmarshalJSON(data []byte) error { return json.Unmarshal(data, &o.value) }

func (e *envelope) UnmarshalJSON(data []byte) error {
	var payload box[time.Time]
	err := json.Unmarshal(data, &payload.V)
	e.Payload = payload
	return err
}

func TestTimesDecodeAlikeOnEveryHost(t *testing.T) {
	type everywhere struct {
		Field    time.Time
		Pointer  *time.Time
		List     [][1]time.Time
		Map      map[time.Time]box[time.Time]
		Private  optional[*time.Time]
		Hidden   optional[map[string]time.Time]
		Envelope envelope
		Loop     *loop
	}
	for offset, text := range map[int]string{0: "+00:00", 3600: "+01:00", 19800: `\u002b05:30`} {
		at := time.Date(2026, 3, 28, 9, 0, 0, 0, time.FixedZone("", offset))
		if offset == 0 {
			at = at.UTC()
		}
		q := `"2026-03-28T09:00:00` + text + `"`
		data := `{"Field":` + q + `,"Pointer":` + q + `,"List":[[` + q + `]],"Map":{` + q + `:{"V":` + q + `}},` +
			`"Private":` + q + `,"Hidden":{"k":` + q + `},"Envelope":` + q + `,"Loop":""}`
		onEachHost(t, func(t *testing.T) {
			var got everywhere
			if err := Unmarshal([]byte(data), &got); err != nil || len(got.Map) != 1 {
				t.Fatal(got, err)
			}
			payload, _ := got.Envelope.Payload.(box[time.Time])
			times := []time.Time{got.Field, *got.Pointer, got.List[0][0], *got.Private.value, got.Hidden.value["k"], payload.V}
			for key, value := range got.Map {
				times = append(times, key, value.V)
			}
			for i, decoded := range times {
				if !reflect.DeepEqual(decoded, at) {
					t.Errorf("time %d is %v in %q, want %v", i, decoded, decoded.Location(), at)
				}
			}
		})
	}
}

func TestEqualDecodedTimesAreOneKey(t *testing.T) {
	onEachHost(t, func(t *testing.T) {
		for _, offset := range []string{"+01:00", "+05:30", "-03:30"} {
			hits := map[time.Time]int{}
			for range 3 {
				var day time.Time
				if err := Unmarshal([]byte(`"2027-03-01T00:00:00`+offset+`"`), &day); err != nil {
					t.Fatal(err)
				}
				hits[day]++
			}
			if len(hits) != 1 {
				t.Errorf("one day has several keys: %v", hits)
			}
			check(t, hits, kept, "")
		}
	})
}

// wallClock is read in the host's zone.
type wallClock struct{ time.Time }

func (w wallClock) MarshalJSON() ([]byte, error) { return json.Marshal(w.Format(time.DateTime)) }

func (w *wallClock) UnmarshalJSON(data []byte) (err error) {
	w.Time, err = time.ParseInLocation(`"`+time.DateTime+`"`, string(data), time.Local)
	return err
}

// IsZero would be true in a running copy, and false in a restored one.
func TestUnsetTimeThatComesBackSetNamesItsRemedy(t *testing.T) {
	defer func(local *time.Location) { time.Local = local }(time.Local)
	time.Local = zone("Europe/Berlin")
	check(t, box[wallClock]{}, converted, ".V.Time: JSON does not bring this value back unset; tag the field omitzero")
	check(t, struct {
		V wallClock `json:",omitzero"`
	}{}, kept, "")
}
