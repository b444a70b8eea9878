package clusterstatus

import (
	"encoding/json"
	"testing"

	"github.com/copycat-replication/copycat/internal/text/reason"
)

// A code decides whatever the text says.
func TestCodesDecide(t *testing.T) {
	t.Parallel()
	for text, want := range map[string]bool{
		`{"reason": "reworded", "reason_code": "down"}`: true,
		`{"reason": "it is stopped or cut off"}`:        false,
		`{"reason": "no answer within 2s"}`:             false,
	} {
		var n Node
		if err := json.Unmarshal([]byte(text), &n); err != nil || n.IsDown() != want {
			t.Errorf("%s: down is %t, error %v", text, n.IsDown(), err)
		}
	}
	for text, want := range map[string]reason.Code{
		`{"remedy": "reworded", "remedy_code": "promote"}`:          reason.Promote,
		`{"remedy": "reworded", "remedy_code": "archive_quorum"}`:   reason.ArchiveQuorum,
		`{"remedy": "start or reconnect a majority of the voters"}`: "",
	} {
		var c Condition
		if err := json.Unmarshal([]byte(text), &c); err != nil || !c.Advises(want) {
			t.Errorf("%s does not advise %q: error %v", text, want, err)
		}
	}
}
