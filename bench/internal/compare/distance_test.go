package compare

import (
	"bytes"
	"io"
	"strings"
	"testing"
	"time"

	"github.com/copycat-replication/copycat/bench/internal/report"
	"github.com/copycat-replication/copycat/bench/internal/wan"
)

// TestRunsApart: a case with a link tells in each result what network it had, and its table shows that
// in place of a processor time that would lack the relay's. Not parallel: a relay changes the runtime's settings.
func TestRunsApart(t *testing.T) {
	r := &runner{programs: map[string]string{copycat: fake(t, t.TempDir(), copycat, 30)}, dir: t.TempDir(), scratch: t.TempDir(), stderr: io.Discard}
	c := r.measure(t.Context(), &preset{name: "row", link: wan.Link{Delay: 5 * time.Millisecond}}, []string{copycat}, 1, 1, 1)
	k := c.Contenders[0]
	if strings.Contains(k.Failed, wan.ErrUnsupported.Error()) {
		t.Skipf("not on this machine: %s", k.Failed)
	}
	if len(k.Runs) != 1 {
		t.Fatal(k.Failed)
	}
	if e := k.Runs[0].Emulation; e == nil || e.Mode != string(wan.Namespaces) || e.RoundTrip < 10_000 || e.Dropped != 0 {
		t.Errorf("emulation %+v", e)
	}
	var table bytes.Buffer
	if err := report.CaseTable(&table, &c); err != nil || !strings.Contains(table.String(), "relay late") || strings.Contains(table.String(), "CPU") {
		t.Errorf("%v\n%s", err, &table)
	}
}
