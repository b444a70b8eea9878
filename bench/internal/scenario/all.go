package scenario

import (
	"context"
	"flag"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"github.com/copycat-replication/copycat/bench/internal/cli"
	"github.com/copycat-replication/copycat/bench/internal/compare"
	"github.com/copycat-replication/copycat/bench/internal/report"
)

const allUsage = `bench all measures all that bench/results/tables.md shows, one part after the other,
and writes it there: CopyCat beside its peers, and by itself with two
nodes in each of three data centers. That takes some six hours on two
processors (one with -rounds 1), 70 GB of free disk and 10 GB of memory, and a machine
that does nothing else.
What fails is told at the end of its part, and does not keep the rest from being
measured; what was finished stays if you interrupt it.
`

// allOptions is the command line of "bench all".
type allOptions struct {
	dir, doc, plots  string
	systems, results string
	rounds           int
	quick, thorough  bool
}

// What "bench all" runs, as one would type it; %d is the number of rounds.
var (
	allParts = []string{
		"compare -scenario lan -rounds %d -seconds 1.5 -warmup 5",
		"compare -scenario headline -rounds %d",
		"compare -scenario limits -rounds %d -seconds 2 -warmup 5",
		"compare -scenario memory -rounds %d -seconds 1.5 -warmup 5",
		"compare -scenario curve -systems copycat,hashicorp,dragonboat -rounds %d -seconds 1.5 -warmup 3",
		"compare -scenario groups -systems copycat,etcd,dragonboat -rounds %d -seconds 3 -warmup 3",
		"compare -scenario rate -systems copycat,etcd -rounds %d -seconds 6 -warmup 2",
		"compare -scenario idle -systems copycat,etcd,dragonboat -match 1000 -rounds %d -seconds 5",
		"compare -scenario subscribers -rounds %d -seconds 1.5 -warmup 3",
		"compare -scenario structures -systems copycat,etcd,nats -rounds %d -seconds 2 -warmup 3",
		"compare -scenario failover -rounds %d",
		"compare -scenario recovery -systems copycat,hashicorp,dragonboat -rounds %d",
		"compare -scenario backpressure -systems copycat -rounds %d -seconds 3 -warmup 6",
		"wan -runs %d -seconds 5 -warmup 3",
		"compare -scenario centers -rounds %d -seconds 2 -warmup 2",
		"compare -scenario distance -rounds %d -seconds 2.5 -warmup 1.5",
		"compare -scenario soak -rounds 1 -seconds 180",
	}
	thoroughParts = []string{
		"compare -scenario all -rounds %d",
		"compare -scenario soak -rounds 1 -seconds 3600",
		"wan -runs %d",
	}
	quickParts = []string{
		"compare -scenario all,soak -quick",
		"wan -runs 1 -seconds 6 -warmup 1",
	}
)

// RunAll is the command "bench all".
func RunAll(ctx context.Context, args []string, stdout, stderr io.Writer) int {
	var o allOptions
	f := flag.NewFlagSet("bench all", flag.ContinueOnError)
	f.StringVar(&o.systems, "systems", "", "`names` of the systems, with commas; empty: those that each part is meant for")
	f.StringVar(&o.dir, "dir", os.TempDir(), "`directory` for the nodes' files: on the disk that you care about")
	f.StringVar(&o.results, "results", ".", "`directory` for bench-results.json and wan.jsonl")
	f.StringVar(&o.doc, "doc", "bench/results/tables.md", "`file` whose tables are to be replaced")
	f.StringVar(&o.plots, "plots", "bench/results/plots", "`directory` for plots; empty: none")
	f.IntVar(&o.rounds, "rounds", 5, "`number` of rounds of each part but the soak; with fewer than five say so where you show the figures")
	f.BoolVar(&o.thorough, "thorough", false, "every case with every system, longer windows and an hour of soak for each: most of a day")
	f.BoolVar(&o.quick, "quick", false, "see that everything works, and not how fast, in half an hour: what it writes goes to a temporary directory, which is removed")
	if code, done := cli.Flags(f, allUsage, args, stderr); done {
		return code
	}
	if o.quick && o.thorough {
		fmt.Fprintln(stderr, "quick and thorough: choose one")
		return 2
	}
	if o.rounds < 1 {
		fmt.Fprintf(stderr, "rounds: %d, need 1 or more\n", o.rounds)
		return 2
	}
	if o.quick {
		scratch, err := o.throwAway()
		defer os.RemoveAll(scratch) // nobody misses it
		if err != nil {
			fmt.Fprintln(stderr, err)
			return 1
		}
	}
	if err := report.Places(o.doc, wanPart, "soak"); err != nil { // bench compare looks for its own
		fmt.Fprintln(stderr, err)
		return 1
	}
	code := 0
	began := time.Now()
	for i, part := range o.parts() {
		fmt.Fprintf(stderr, "\npart %d, after %v: bench %s\n", i+1, time.Since(began).Round(time.Second), strings.Join(part, " "))
		if allCommands[part[0]](ctx, part[1:], stdout, stderr) != 0 {
			fmt.Fprintf(stderr, "bench %s failed, at least in part\n", part[0])
			code = 1
		}
		if ctx.Err() != nil {
			return 1
		}
	}
	return code
}

// allCommands are those that the parts are made of.
var allCommands = map[string]func(ctx context.Context, args []string, stdout, stderr io.Writer) int{
	"compare": compare.Run, "wan": RunWAN,
}

// throwAway has everything written into a new directory, with a copy of the document.
func (o *allOptions) throwAway() (scratch string, err error) {
	if scratch, err = os.MkdirTemp(o.dir, "copycat-bench-quick-"); err != nil {
		return "", fmt.Errorf("directory for what is thrown away: %w", err)
	}
	text, err := os.ReadFile(o.doc)
	if err != nil {
		return scratch, fmt.Errorf("document: %w", err)
	}
	o.doc, o.results, o.plots = filepath.Join(scratch, "doc.md"), scratch, filepath.Join(scratch, "plots")
	return scratch, os.WriteFile(o.doc, text, 0o600)
}

// parts are the commands, with their flags.
func (o *allOptions) parts() (out [][]string) {
	chosen := allParts
	switch {
	case o.quick:
		chosen = quickParts
	case o.thorough:
		chosen = thoroughParts
	}
	for _, text := range chosen {
		part := append(strings.Fields(strings.ReplaceAll(text, "%d", strconv.Itoa(o.rounds))), "-dir", o.dir, "-doc", o.doc)
		switch part[0] {
		case "compare":
			part = append(part, "-json", filepath.Join(o.results, "bench-results.json"), "-plots", o.plots)
			if o.systems != "" {
				part = append(part, "-systems", o.systems)
			}
		case "wan":
			part = append(part, "-json", filepath.Join(o.results, "wan.jsonl"))
		}
		out = append(out, part)
	}
	return out
}
