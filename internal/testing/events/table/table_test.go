//go:build system

package table

import (
	"encoding/json"
	"flag"
	"os"
	"slices"
	"testing"
)

var (
	out      = flag.String("table.out", "", "the `file` to which TestTable writes its results")
	listOnly = flag.Bool("table.list", false, "make TestTable write the rows' names without playing them")
	showLogs = flag.Bool("table.log", false, "print the nodes' logs")
)

type row struct {
	name string
	event
	layout
	state
}

func rows() (all []row) {
	for _, e := range events {
		for _, l := range layouts {
			for _, s := range []state{small, large} {
				if cluster := l.name + "/" + s.name; slices.Contains(e.clusters, cluster) {
					all = append(all, row{e.name + "/" + cluster, e, l, s})
				}
			}
		}
	}
	return all
}

// TestTable plays the rows that -run selects. A row fails if a call fails or a copy is incomplete.
func TestTable(t *testing.T) {
	if flag.Lookup("test.run").Value.String() == "" {
		t.Skip("select rows with -run, or compare builds with go run ./internal/testing/events")
	}
	var results []Result
	for _, r := range rows() {
		t.Run(r.name, func(t *testing.T) {
			result := Result{Row: r.name}
			if !*listOnly {
				result.Cost = play(t, r)
				t.Logf("%+v", result.Cost)
			}
			results = append(results, result)
		})
	}
	if *out == "" || t.Failed() {
		return
	}
	data, err := json.Marshal(results)
	if err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(*out, data, 0o600); err != nil {
		t.Fatal(err)
	}
}
