package scenario

import (
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/copycat-replication/copycat/bench/internal/report"
)

// wanPart is the name of the part of a document that "bench wan -doc" writes.
const wanPart = "wan"

// wanMarkdown is the terminal's tables as a part of a document.
func wanMarkdown(w io.Writer, results []wanResult) error {
	if len(results) == 0 {
		return errors.New("no results to write")
	}
	loads, clients := splitResults(results)
	var table strings.Builder
	if err := wanTable(&table, loads); err != nil {
		return err
	}
	_, err := fmt.Fprintf(w, "\n```text\n%s```\n", &table)
	return errors.Join(err, siteTable(w, clients))
}

// wanWarnings has a paragraph for each run whose reference collapsed, and for each caveat.
func wanWarnings(results []wanResult) string {
	var b strings.Builder
	for _, r := range results {
		if r.Warning != "" {
			fmt.Fprintf(&b, "\n%s, run %d: %s\n", r.Case, r.Run, r.Warning)
		}
		if r.Caveat != "" && !strings.Contains(b.String(), r.Caveat) {
			fmt.Fprintf(&b, "\n%s\n", r.Caveat)
		}
	}
	return b.String()
}

// document writes the table: of the newest results of each case in the file, if there
// is one, since they are measured in parts; otherwise of those of this run.
func (o *wanOptions) document(results []wanResult) error {
	if o.json != "" {
		all, err := report.Read[wanResult](o.json)
		if err != nil {
			return err
		}
		results = newest(all)
	}
	return report.Rewrite(o.doc, wanPart, func(w io.Writer) error { return wanMarkdown(w, results) })
}

// newest leaves out what was measured of a case before the last command that did. Cases of
// one's own have all the same name, and stay.
func newest(all []wanResult) (out []wanResult) {
	for _, r := range all {
		if r.Network == nil || r.System != ownSystem && r.Sites == nil {
			continue // of another command, or a peer's load
		}
		if r.Case != ownCase {
			anew := r.Series.IsZero() && r.Run == 1 // older files tell it by that
			out = slices.DeleteFunc(out, func(old wanResult) bool {
				return old.Case == r.Case && old.System == r.System && old.Plan.Outstanding == r.Plan.Outstanding && (anew || !old.Series.Equal(r.Series))
			})
		}
		out = append(out, r)
	}
	return out
}
