package compare

import (
	"context"
	"flag"
	"fmt"
	"io"
	"os"
	"path/filepath"

	"github.com/copycat-replication/copycat/bench/internal/cli"
)

const allUsage = `bench all measures everything that docs/performance.md shows, and writes the tables and
plots in bench/results. It needs an idle machine, about 110 minutes on two cores, 40 GB of disk,
8 GB of memory and the git history. As root it emulates the WAN with network namespaces.

A run that other programs disturb is repeated. If three attempts are disturbed, its scenario keeps
its old tables. A run that fails is shown as failed, and the rest goes on.

  go run ./bench all -resume                            continue after an interruption or a disturbance
  go run ./bench all -scenario groups,tail              measure these again, and keep the rest
  go run ./bench all -scenario headline -match 4,096    the same for some cases
  go run ./bench all -redraw                            write tables and plots from the saved results
  go run ./bench all -prune                             remove the tables and plots that those results lack
`

// All is the command "bench all": "bench compare" with the project's own files.
func All(ctx context.Context, args []string, stdout, stderr io.Writer) int {
	f := flag.NewFlagSet("bench all", flag.ContinueOnError)
	// These go to "bench compare" if they are given.
	passed := map[string]string{
		"scenario": "`names` of scenarios, with commas; bench compare -h lists them (default all)",
		"match":    matchUsage,
		"systems":  "`names` of the systems, with commas (default: each case's best peers and CopyCat)",
		"rounds":   roundsUsage + " (default 3)",
		"programs": programsUsage,
	}
	for name, usage := range passed {
		f.String(name, "", usage)
	}
	dir := f.String("dir", os.TempDir(), "`directory` for the nodes' files: on the disk that you care about")
	results := f.String("results", ".", "`directory` for "+resultsFile)
	doc := f.String("doc", "bench/results/tables.md", "`file` whose tables are to be replaced")
	plots := f.String("plots", "bench/results/plots", "`directory` for plots; empty: none")
	thorough := f.Bool("thorough", false, "windows of 20 s after 10 s of warm-up, in place of each case's own")
	quick := f.Bool("quick", false, "see that everything works, and keep nothing")
	resume := f.Bool("resume", false, resumeUsage)
	redraw := f.Bool("redraw", false, "measure nothing")
	pruning := f.Bool("prune", false, "measure nothing, and remove the tables and plots of scenarios that "+resultsFile+" lacks")
	if code, done := cli.Flags(f, allUsage, args, stderr); done {
		return code
	}
	files := []string{"-json", filepath.Join(*results, resultsFile), "-doc", *doc, "-plots", *plots}
	line := []string{"-scenario", "all", "-dir", *dir, fmt.Sprint("-resume=", *resume)}
	switch {
	case *redraw && *pruning:
		_, _ = fmt.Fprintln(stderr, "redraw and prune: choose one")
		return 2
	case *pruning:
		return exitCode(prune(filepath.Join(*results, resultsFile), *doc, *plots), stderr)
	case *redraw:
		return Report(ctx, files, stdout, stderr)
	case *quick && *thorough:
		_, _ = fmt.Fprintln(stderr, "quick and thorough: choose one")
		return 2
	case *quick:
		line = append(line, "-quick", "-json", "")
	case *thorough:
		line = append(append(line, files...), "-seconds", "20", "-warmup", "10")
	default:
		line = append(line, files...)
	}
	f.Visit(func(given *flag.Flag) {
		if passed[given.Name] != "" {
			line = append(line, "-"+given.Name, given.Value.String())
		}
	})
	o, code, done := parse(line, stderr)
	if done {
		return code
	}
	o.command = commandText("all", args)
	_, err := compare(ctx, o, stdout, stderr)
	return exitCode(err, stderr)
}
