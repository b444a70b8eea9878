package compare

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"

	"github.com/copycat-replication/copycat/bench/internal/report"
)

// results are the newest comparisons of all scenarios, and the files that show them.
type results struct {
	o   *options
	all []report.Comparison
}

// openResults reads the earlier results. What would fail after the first measurement fails now.
func openResults(o *options) (_ *results, err error) {
	r := &results{o: o}
	for _, s := range o.scenarios {
		if err := report.Places(o.doc, s.name); err != nil {
			return nil, err
		}
	}
	if o.json == "" {
		return r, nil
	}
	if r.all, err = readFile(o.json); err != nil && !errors.Is(err, os.ErrNotExist) {
		return nil, err
	}
	return r, writeFile(o.json, r.all)
}

// keep replaces a scenario's results, or with -match only the cases that c has, and writes all files.
func (r *results) keep(c report.Comparison) error {
	at := slices.IndexFunc(r.all, func(old report.Comparison) bool { return old.Scenario == c.Scenario })
	switch {
	case at < 0:
		r.all = append(r.all, c)
	case r.o.match != "" && r.all[at].Rounds == c.Rounds: // a table states one number of rounds
		c = withCases(r.all[at], c.Cases)
		r.all[at] = c
	default:
		r.all[at] = c
	}
	if r.o.json != "" {
		if err := writeFile(r.o.json, r.all); err != nil {
			return err
		}
	}
	return publish(&c, r.o.doc, r.o.plots)
}

// withCases replaces cases by name, and appends new ones.
func withCases(c report.Comparison, cases []report.Case) report.Comparison {
	for _, one := range cases {
		if at := slices.IndexFunc(c.Cases, func(old report.Case) bool { return old.Name == one.Name }); at >= 0 {
			c.Cases[at] = one
		} else {
			c.Cases = append(c.Cases, one)
		}
	}
	return c
}

func readFile(name string) ([]report.Comparison, error) {
	f, err := os.Open(name)
	if err != nil {
		return nil, fmt.Errorf("results: %w", err)
	}
	defer func() { _ = f.Close() }() // it was only read
	return report.ReadComparisons(f)
}

// writeFile replaces the file in one step: an interruption leaves the old one.
func writeFile(name string, all []report.Comparison) (err error) {
	f, err := os.CreateTemp(filepath.Dir(name), filepath.Base(name)+".*")
	if err != nil {
		return fmt.Errorf("results: %w", err)
	}
	defer func() {
		if err != nil {
			err = errors.Join(err, os.Remove(f.Name()))
		}
	}()
	err = report.WriteComparisons(f, all)
	if cerr := f.Close(); err == nil {
		err = cerr
	}
	if err == nil {
		err = os.Chmod(f.Name(), 0o644)
	}
	if err != nil {
		return fmt.Errorf("results: %w", err)
	}
	return os.Rename(f.Name(), name)
}
