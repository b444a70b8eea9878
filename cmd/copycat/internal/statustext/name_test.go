package statustext

import (
	"strings"
	"testing"

	"github.com/copycat-replication/copycat/cmd/copycat/internal/display"
	"github.com/copycat-replication/copycat/internal/control/nodestatus"
)

func TestStatusShowsNamesAsText(t *testing.T) {
	var out display.Printer
	printStatus(&out, nodestatus.Status{Name: "zürich-1", Nodes: []nodestatus.Node{{Name: "peer\x1b[2J"}}})
	for _, want := range []string{"name     zürich-1\n", `"peer\x1b[2J"`} {
		if !strings.Contains(out.String(), want) {
			t.Errorf("no %q in:\n%q", want, out.String())
		}
	}
}

// A data center or rack may have any character but a control character, also one that reverses the line.
func TestStatusEscapesPlaces(t *testing.T) {
	t.Parallel()
	const place = "oslo\u202e"
	var out display.Printer
	printStatus(&out, nodestatus.Status{
		DataCenter: place, Rack: place, Nodes: []nodestatus.Node{{DataCenter: place, Rack: place}},
		Structures: []nodestatus.Structure{{Leader: "a", LeaderDataCenter: place, Members: []nodestatus.Member{{DataCenter: place}}}},
	})
	if got := out.String(); strings.Contains(got, place) || strings.Count(got, `oslo\u202e`) != 7 {
		t.Errorf("%q", got)
	}
}
