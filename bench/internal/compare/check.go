package compare

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"strconv"
	"strings"

	"github.com/copycat-replication/copycat/bench/internal/cli"
	"github.com/copycat-replication/copycat/bench/internal/report"
)

var checkUsage = `bench check compares the working tree's throughput with that of the last release
(` + lastRelease + `) on the headline's rows, in alternating runs. It needs an idle machine, about
four minutes and the git history. It fails unless every row is ok:

  ok         the median ratio is at least 0.9
  REGRESSED  it is lower, and the working tree was slower in four of five rounds
  UNCLEAR    it is lower, but the rounds disagree; repeat the row with -match and more -rounds
  FAILED     a run failed, or lost or reordered changes
`

// leastRatio is as close to 1 as five pairs of runs can resolve on a virtual machine.
const leastRatio = 0.9

var errCheck = errors.New("bench check failed")

// Check is the command "bench check".
func Check(ctx context.Context, args []string, stdout, stderr io.Writer) int {
	f := flag.NewFlagSet("bench check", flag.ContinueOnError)
	rounds := f.Int("rounds", 5, "`number` of rounds")
	match := f.String("match", "", matchUsage)
	dir := f.String("dir", os.TempDir(), "`directory` for the nodes' files")
	programs := f.String("programs", "", programsUsage)
	if code, done := cli.Flags(f, checkUsage, args, stderr); done {
		return code
	}
	o, code, done := parse([]string{"-scenario", "check", "-json", "", "-rounds", strconv.Itoa(*rounds), "-match", *match, "-dir", *dir, "-programs", *programs}, stderr)
	if done {
		return code
	}
	all, err := compare(ctx, o, io.Discard, stderr)
	for _, c := range all {
		err = errors.Join(err, judge(stdout, c.Cases))
	}
	return exitCode(err, stderr)
}

// judge writes a line for each case, and returns an error that names those that are not ok.
func judge(w io.Writer, cases []report.Case) error {
	var b strings.Builder
	var bad []string
	fmt.Fprintf(&b, "\nThroughput of the working tree divided by that of %s: median (range)\n\n", lastRelease)
	for i := range cases {
		c := &cases[i]
		word, ratio := verdict(c), "-"
		if ratios := c.ThroughputRatios(); len(ratios) > 0 {
			ratio = report.SummaryOf(ratios).Text(func(f float64) string { return fmt.Sprintf("%.2f", f) })
		}
		fmt.Fprintf(&b, "%-9s  %-19s  %s\n", word, ratio, c.Name)
		if word != "ok" {
			bad = append(bad, word+": "+c.Name)
		}
	}
	var failed error
	if len(bad) == 0 {
		b.WriteString("\nNo row regressed.\n")
	} else {
		failed = fmt.Errorf("%w: %s", errCheck, strings.Join(bad, "; "))
	}
	_, err := io.WriteString(w, b.String())
	return errors.Join(err, failed)
}

func verdict(c *report.Case) string {
	ratios, slower := c.ThroughputRatios(), 0
	for _, ratio := range ratios {
		if ratio < 1 {
			slower++
		}
	}
	switch {
	case len(failures(c)) > 0 || len(ratios) < len(c.Contenders[0].Runs):
		return "FAILED"
	case report.SummaryOf(ratios).Median >= leastRatio:
		return "ok"
	case 5*slower >= 4*len(ratios):
		return "REGRESSED"
	}
	return "UNCLEAR"
}
