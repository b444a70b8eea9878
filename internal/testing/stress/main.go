// Command stress repeats the tests that are new or changed since a commit, and prints each test's failure rate.
//
//	go run ./internal/testing/stress -since main -time 20s ./wal ./structures/...
//
// Run it in the repository's root. Without folders, it covers all. Uncommitted and untracked files count.
// A test has changed if the text of its own function has. To repeat the callers of a changed helper, or an old test,
// give -run without -since.
//
// System tests and long tests run too. They have the gate's seeds and releases, unless COPYCAT_LONG is set.
// The command fails if a test fails, is skipped or does not build.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"log"
	"maps"
	"os"
	"os/signal"
	"path/filepath"
	"regexp"
	"slices"
	"syscall"
	"time"
)

type options struct {
	since   string
	folders []string
	names   regexp.Regexp
	count   int
	limit   time.Duration
	list    bool
}

func main() {
	log.SetFlags(0)
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	err := run(ctx, os.Args[1:], os.Stdout)
	stop()
	if err != nil {
		log.Fatal(err)
	}
}

func parseOptions(args []string) (*options, error) {
	var o options
	flags := flag.NewFlagSet("stress", flag.ContinueOnError)
	flags.StringVar(&o.since, "since", "", "select the tests that are new or changed since this `commit`")
	flags.TextVar(&o.names, "run", regexp.MustCompile(""), "select only the tests whose names match this `regexp`")
	flags.IntVar(&o.count, "count", 200, "the most runs of each test")
	flags.DurationVar(&o.limit, "time", 2*time.Minute, "start no further run of a test after this time")
	flags.BoolVar(&o.list, "list", false, "only list the selected tests")
	if err := flags.Parse(args); err != nil {
		return nil, err
	}
	o.folders = flags.Args()
	switch {
	case o.since == "" && o.names.String() == "":
		return nil, errors.New("select tests with -since or -run, as in: make stress SINCE=main")
	case o.count <= 0 || o.limit <= 0:
		return nil, errors.New("-count and -time must be positive")
	}
	return &o, nil
}

func run(ctx context.Context, args []string, out io.Writer) (err error) {
	o, err := parseOptions(args)
	if err != nil {
		return err
	}
	tests, err := selectTests(ctx, o)
	if err != nil {
		return err
	}
	report := log.New(out, "", 0)
	if len(tests) == 0 {
		if o.names.String() != "" {
			return fmt.Errorf("no selected test matches %s", &o.names)
		}
		report.Printf("no test is new or changed since %s", o.since)
		return nil
	}
	work, err := os.MkdirTemp("", "copycat-stress-")
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(work)) }()

	for _, dir := range slices.Sorted(maps.Keys(tests)) {
		if o.list {
			report.Println(dir, tests[dir])
		} else if ctx.Err() == nil {
			binary := testBinary{dir: dir, path: filepath.Join(work, "stress.test")}
			err = errors.Join(err, binary.stress(ctx, tests[dir], o, report))
		}
	}
	return errors.Join(err, ctx.Err())
}
