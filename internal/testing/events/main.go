// Command events plays the table of events on two builds, and lists what got worse by half.
// By default it compares the working tree with the last release.
//
//	go run ./internal/testing/events
//	go run ./internal/testing/events -old 0.6 -new 0.7
//	go run ./internal/testing/events -rows 'flaps|pods/large'
//
// Both builds run the working tree's package table. The exit status is 1 if a row got worse or failed.
// A release's results are kept in copycat/events in the user's cache directory, which is safe to delete.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"regexp"
	"runtime"
	"slices"
	"strings"
	"syscall"

	"golang.org/x/sync/errgroup"

	"github.com/copycat-replication/copycat/internal/testing/released"
)

func main() {
	oldName := flag.String("old", released.Last().Number, "the baseline: a release from 0.6 on, a commit, or "+workingTree)
	newName := flag.String("new", workingTree, "the build to check, named like -old")
	rows := flag.String("rows", "", "play only the rows whose EVENT/LAYOUT/STATE matches this `regexp`")
	flag.Parse()
	if flag.NArg() > 0 {
		flag.Usage()
		os.Exit(2)
	}
	if err := run(*oldName, *newName, *rows); err != nil {
		fmt.Fprintln(os.Stderr, "events:", err)
		os.Exit(1)
	}
}

func run(oldName, newName, pattern string) (err error) {
	selected, err := regexp.Compile(pattern)
	if err != nil {
		return fmt.Errorf("-rows: %w", err)
	}
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	scratch, err := os.MkdirTemp("", "copycat-events-")
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(scratch)) }()

	before, err := newBuild(ctx, oldName, scratch)
	if err != nil {
		return fmt.Errorf("-old: %w", err)
	}
	after, err := newBuild(ctx, newName, scratch)
	if err != nil {
		return fmt.Errorf("-new: %w", err)
	}
	if after.cache == before.cache { // comparing a build with itself shows the noise, so it needs fresh runs
		after.cache = ""
	}
	rows, err := after.rows(ctx)
	if err != nil {
		return err
	}
	rows = slices.DeleteFunc(rows, func(row string) bool { return !selected.MatchString(row) })
	if len(rows) == 0 {
		return fmt.Errorf("no row matches %q", pattern)
	}
	fmt.Printf("Medians, %s -> %s:\n", oldName, newName)
	return report(ctx, rows, before, after)
}

// report prints each row as it ends, and then the regressions.
func report(ctx context.Context, rows []string, before, after *build) error {
	findings := make([][]string, len(rows))
	workers, ctx := errgroup.WithContext(ctx)
	workers.SetLimit(runtime.GOMAXPROCS(0))
	for i, row := range rows {
		workers.Go(func() error {
			c, err := compare(before.sampler(ctx, row), after.sampler(ctx, row))
			var failure *rowFailure
			switch {
			case errors.As(err, &failure):
				fmt.Println(failure)
				findings[i] = []string{"fails on " + failure.build}
			case err != nil:
				return err
			default:
				fmt.Printf("%-31s %s\n", row, c)
				findings[i] = c.regressions()
			}
			return nil
		})
	}
	if err := workers.Wait(); err != nil {
		return err
	}
	fmt.Println()
	worse := 0
	for i, row := range rows {
		if len(findings[i]) > 0 {
			worse++
			fmt.Printf("%-31s %s\n", row, strings.Join(findings[i], ", "))
		}
	}
	if worse > 0 {
		return fmt.Errorf("%d of %d rows got worse by half or failed", worse, len(rows))
	}
	fmt.Printf("None of %d rows got worse by half.\n", len(rows))
	return nil
}
