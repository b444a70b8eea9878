package scenario

import (
	"cmp"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/copycat-replication/copycat/bench/internal/report"
)

type siteRow = report.SiteRow

// splitResults separates the cases with a load from those with clients or a Kind, which have tables of their own.
func splitResults(all []wanResult) (loads, clients []wanResult) {
	for _, r := range all {
		if r.Sites == nil && r.Kind == "" {
			loads = append(loads, r)
		} else {
			clients = append(clients, r)
		}
	}
	return loads, clients
}

// facts is what a table of a run's case does not show.
func (r *wanResult) facts() string {
	var all []string
	if r.Sites != nil {
		all = append(all, fmt.Sprintf("%d linearizable operations", r.Checked))
	}
	if r.LeaderChanges != nil {
		all = append(all, fmt.Sprintf("%d leader changes", *r.LeaderChanges))
	}
	if r.Leader != "" {
		all = append(all, r.Leader+" led at the end")
	}
	return strings.Join(all, ", ")
}

// network says where the nodes of a run were.
func (r *wanResult) network() string {
	if r.Network == nil {
		return "on your hosts"
	}
	return "emulated with " + string(r.Network.Mode)
}

// addRun adds a run to a column of a table, which it creates if necessary.
func addRun(c *report.Case, column string, run report.Result) {
	at := slices.IndexFunc(c.Contenders, func(k report.Contender) bool { return k.Name == column })
	if at < 0 {
		at, c.Contenders = len(c.Contenders), append(c.Contenders, report.Contender{Name: column})
	}
	c.Contenders[at].Runs = append(c.Contenders[at].Runs, run)
}

// siteTable writes a table for each case with clients or a Kind, with a column for each system.
func siteTable(w io.Writer, results []wanResult) error {
	var b strings.Builder
	for i, first := range results {
		if slices.IndexFunc(results, func(r wanResult) bool { return r.Case == first.Case }) < i {
			continue
		}
		c := report.Case{Name: first.Case, Flags: []string{"-case", first.Case}, Measure: cmp.Or(first.Kind, report.KindSites)}
		var notes strings.Builder
		for _, r := range results {
			if r.Case != first.Case {
				continue
			}
			addRun(&c, r.System, r.Result)
			if facts := r.facts(); facts != "" {
				fmt.Fprintf(&notes, "\n%s, run %d: %s", r.System, r.Run, facts)
			}
		}
		c.Sum()
		b.WriteString(c.Markdown() + notes.String() + "\n")
	}
	_, err := io.WriteString(w, b.String())
	return err
}
