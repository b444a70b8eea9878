package scenario

import (
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/copycat-replication/copycat/bench/internal/report"
)

type siteRow = report.SiteRow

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

// siteTable writes a table for each case with clients, with a column for each system.
func siteTable(w io.Writer, results []wanResult) error {
	var b strings.Builder
	for i, first := range results {
		if slices.IndexFunc(results, func(r wanResult) bool { return r.Case == first.Case }) < i {
			continue
		}
		c := report.Case{Name: first.Case, Flags: []string{"-case", first.Case}, Measure: report.KindSites}
		var notes strings.Builder
		for _, r := range results {
			if r.Case != first.Case {
				continue
			}
			at := slices.IndexFunc(c.Contenders, func(k report.Contender) bool { return k.Name == r.System })
			if at < 0 {
				at, c.Contenders = len(c.Contenders), append(c.Contenders, report.Contender{Name: r.System})
			}
			c.Contenders[at].Runs = append(c.Contenders[at].Runs, r.Result)
			fmt.Fprintf(&notes, "\n%s, run %d: %d linearizable operations", r.System, r.Run, r.Checked)
			if r.LeaderChanges != nil {
				fmt.Fprintf(&notes, ", %d leader changes", *r.LeaderChanges)
			}
		}
		c.Sum()
		b.WriteString(c.Markdown() + notes.String() + "\n")
	}
	_, err := io.WriteString(w, b.String())
	return err
}
