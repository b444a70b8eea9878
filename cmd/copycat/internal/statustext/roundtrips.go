package statustext

import (
	"cmp"
	"fmt"
	"maps"
	"math"
	"slices"

	"github.com/copycat-replication/copycat/cmd/copycat/internal/display"
	"github.com/copycat-replication/copycat/internal/observe/clusterstatus"
)

// PrintRoundTrips prints the shortest round trip from the surveying node to each of several data centers, the nearest first.
func PrintRoundTrips(out *display.Printer, c clusterstatus.Cluster) {
	own, unknown := 0.0, math.Inf(1)
	millis := make(map[string]float64)
	for _, dc := range c.DataCenters {
		millis[dc.Name] = unknown
	}
	for _, n := range c.Nodes {
		switch shortest, listed := millis[n.DataCenter]; {
		case !listed:
		case n.ID == c.SeenFrom:
			millis[n.DataCenter] = own
		case n.Millis > 0:
			millis[n.DataCenter] = min(shortest, n.Millis)
		}
	}
	if len(millis) < 2 {
		return
	}
	out.Heading("DATA CENTER", "ROUND TRIP FROM "+labelNodes(c.Nodes).of(c.SeenFrom))
	nearer := func(a, b string) int { return cmp.Or(cmp.Compare(millis[a], millis[b]), cmp.Compare(a, b)) }
	for _, name := range slices.SortedFunc(maps.Keys(millis), nearer) {
		switch millis[name] {
		case own:
			out.Row(name, "local")
		case unknown:
			out.Row(name, "unknown")
		default:
			out.Row(name, fmt.Sprintf("%.1f ms", millis[name]))
		}
	}
}
