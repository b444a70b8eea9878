package roundtrip

import (
	"encoding/json"
	"strings"
	"testing"
)

func TestOnlyAnUnsetUnknownFieldNamesItsTag(t *testing.T) {
	for change, tagHelps := range map[string]bool{`{"Note":""}`: true, `{"Note":"rent"}`: false} {
		var l Losses
		l.NoteChange(1, []byte(change), ShapeOf[struct{ Amount int }](), nil)
		if err := l.Dropped(); err == nil || strings.Contains(err.Error(), "omitzero") != tagHelps {
			t.Errorf("after %s, the copy has dropped: %v", change, err)
		}
	}
}

func TestSkippedChangeNamesNoKey(t *testing.T) {
	var own Losses
	own.NoteChange(1, nil, nil, json.Unmarshal([]byte(`{"secret":""}`), new(counts)))
	if err := own.Dropped(); err == nil || strings.Contains(err.Error(), "secret") {
		t.Errorf("with a program's own codec, the copy has dropped: %v", err)
	}
	for change, want := range map[string]string{
		`{"List":[{"L":"x"}]}`:                    `field "List.L" has`,
		`{"Next":{"ByName":{"secret":{"L":""}}}}`: `field "Next.ByName.L" has`,
		`"secret"`: "cannot decode it",
	} {
		var l Losses
		l.NoteChange(1, []byte(change), ShapeOf[tree](), Unmarshal([]byte(change), new(tree)))
		if err := l.Dropped(); err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "secret") {
			t.Errorf("after %s, the copy has dropped: %v; want %s", change, err, want)
		}
	}
}
