package scenario

import (
	"fmt"
	"io"
	"slices"
	"strings"
)

// siteRow is one figure of a case with clients, for each data center.
type siteRow struct {
	Figure       string    `json:"figure"`
	Milliseconds []float64 `json:"ms"`
}

// splitResults separates the cases with a load from those with clients.
func splitResults(all []wanResult) (loads, clients []wanResult) {
	for _, r := range all {
		if r.Sites == nil {
			loads = append(loads, r)
		} else {
			clients = append(clients, r)
		}
	}
	return loads, clients
}

// siteTable writes the cases with clients as a Markdown table, with the runs of each case and system together.
func siteTable(w io.Writer, results []wanResult) error {
	if len(results) == 0 {
		return nil
	}
	var b strings.Builder
	b.WriteString("\nOne client in each data center, and the leader in the first. Times are in milliseconds. A lock is acquired and released.\n\n")
	b.WriteString("| case | system | figure | center1 | center2 | center3 | runs | leader changes | linearizable operations |\n")
	b.WriteString("| --- | --- | --- | ---: | ---: | ---: | ---: | ---: | ---: |\n")
	results = slices.Clone(results)
	slices.SortStableFunc(results, func(a, b wanResult) int { return strings.Compare(a.Case+" "+a.System, b.Case+" "+b.System) })
	for len(results) > 0 {
		first, n := &results[0], 1
		for n < len(results) && results[n].Case == first.Case && results[n].System == first.System {
			n++
		}
		row := wanRow{runs: results[:n]}
		changes := "-"
		if first.LeaderChanges != nil {
			changes = row.of(figure("", 0), func(r *wanResult) float64 { return float64(*r.LeaderChanges) })
		}
		checked := row.of(figure("", 0), func(r *wanResult) float64 { return float64(r.Checked) })
		for i, s := range first.Sites {
			fmt.Fprintf(&b, "| %s | %s | %s |", first.Case, first.System, s.Figure)
			for center := range s.Milliseconds {
				fmt.Fprintf(&b, " %s |", row.of(figure("", 0), func(r *wanResult) float64 { return r.Sites[i].Milliseconds[center] }))
			}
			fmt.Fprintf(&b, " %d | %s | %s |\n", n, changes, checked)
		}
		results = results[n:]
	}
	_, err := io.WriteString(w, b.String())
	return err
}
