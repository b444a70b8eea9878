package compare

import (
	"bytes"
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"

	"github.com/copycat-replication/copycat/bench/internal/cli"
	"github.com/copycat-replication/copycat/bench/internal/report"
)

// publish writes a comparison's tables into a document, and its plot, if it has one, into a directory.
// Either name may be empty. It refuses a comparison with a disturbed run.
func publish(c *report.Comparison, doc, plots string) error {
	if doc == "" && plots == "" {
		return nil
	}
	for i := range c.Cases {
		if err := c.Cases[i].CheckUndisturbed(); err != nil {
			return err
		}
	}
	if doc != "" {
		if err := report.Rewrite(doc, c.Scenario, func(w io.Writer) error { return report.Markdown(w, c) }); err != nil {
			return err
		}
	}
	for _, s := range published() {
		if s.name != c.Scenario || s.plot == nil || plots == "" {
			continue
		}
		var svg bytes.Buffer
		if err := errors.Join(s.plot(c).SVG(&svg), os.MkdirAll(plots, 0o755)); err != nil {
			return fmt.Errorf("plot: %w", err)
		}
		return os.WriteFile(filepath.Join(plots, s.name+".svg"), svg.Bytes(), 0o644)
	}
	return nil
}

// prune removes the tables and plots of the scenarios that a file of results lacks.
func prune(file, doc, plots string) error {
	all, err := readFile(file)
	if err != nil {
		return err
	}
	if len(all) == 0 {
		return fmt.Errorf("prune: %s has no finished scenario, so no table would remain", file)
	}
	var measured []string
	for i := range all {
		measured = append(measured, all[i].Scenario)
	}
	for _, s := range published() {
		if plots == "" || slices.Contains(measured, s.name) {
			continue
		}
		if err := os.Remove(filepath.Join(plots, s.name+".svg")); err != nil && !errors.Is(err, os.ErrNotExist) {
			return err
		}
	}
	return report.Prune(doc, measured)
}

const reportUsage = `bench report shows results that "bench compare" has kept: as Markdown on the
terminal, or with -doc in a document, with -plots as plots.
`

// Report shows earlier results, as the arguments say, and returns the process's exit code.
func Report(_ context.Context, args []string, stdout, stderr io.Writer) int {
	f := flag.NewFlagSet("bench report", flag.ContinueOnError)
	file := f.String("json", resultsFile, "`file` of results")
	doc := f.String("doc", "", "`file` whose tables are to be replaced; empty: print them")
	plots := f.String("plots", "", "`directory` for plots; empty: none")
	if code, done := cli.Flags(f, reportUsage, args, stderr); done {
		return code
	}
	return exitCode(show(*file, *doc, *plots, stdout), stderr)
}

func show(file, doc, plots string, stdout io.Writer) error {
	all, err := readFile(file)
	if err != nil {
		return err
	}
	for i := range all {
		c := &all[i]
		for k := range c.Cases {
			c.Cases[k].Sum() // as this version does it
		}
		if doc == "" {
			_, _ = fmt.Fprintf(stdout, "\n## %s\n", c.Scenario)
			err = errors.Join(err, report.Markdown(stdout, c))
		}
		err = errors.Join(err, publish(c, doc, plots))
	}
	return err
}
