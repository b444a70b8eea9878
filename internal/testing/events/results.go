package main

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"github.com/copycat-replication/copycat/internal/testing/events/table"
)

// rowFailure means that a row did not reach its end. The other rows go on.
type rowFailure struct {
	row, build string
	cause      error
}

func (f *rowFailure) Error() string {
	return fmt.Sprintf("%s fails on %s: %v", f.row, f.build, f.cause)
}

func (b *build) rows(ctx context.Context) (names []string, _ error) {
	if err := b.compile(); err != nil {
		return nil, err
	}
	results, err := b.runTable(ctx, filepath.Join(b.dir, "rows.json"), "-test.run=^TestTable$", "-table.list")
	for _, result := range results {
		names = append(names, result.Row)
	}
	return names, err
}

// sampler plays each run that is not cached in a process of its own, so that a crash costs only that row.
func (b *build) sampler(ctx context.Context, row string) sampler {
	return func(n int) (table.Cost, error) {
		file := filepath.Join(cmp.Or(b.cache, b.dir), fmt.Sprintf("%s.%d.json", strings.ReplaceAll(row, "/", "_"), n))
		if cached, err := readResults(file); err == nil {
			return cached[0].Cost, nil
		}
		if err := b.compile(); err != nil {
			return table.Cost{}, err
		}
		results, err := b.runTable(ctx, file, "-test.run=^TestTable$/^"+strings.ReplaceAll(row, "/", "$/^")+"$")
		switch {
		case ctx.Err() != nil:
			return table.Cost{}, ctx.Err()
		case err != nil:
			return table.Cost{}, &rowFailure{row, b.name, err}
		}
		return results[0].Cost, nil
	}
}

func (b *build) runTable(ctx context.Context, file string, args ...string) ([]table.Result, error) {
	if _, err := command(ctx, b.dir, b.binary(), append(args, "-test.cpu=1", "-test.timeout=10m", "-table.out="+file)...); err != nil {
		return nil, err
	}
	return readResults(file)
}

// readResults returns at least one result.
func readResults(file string) (results []table.Result, _ error) {
	data, err := os.ReadFile(file)
	if err != nil {
		return nil, err
	}
	if err := json.Unmarshal(data, &results); err != nil {
		return nil, fmt.Errorf("%s: %w", file, err)
	}
	if len(results) == 0 {
		return nil, fmt.Errorf("%s has no results", file)
	}
	return results, nil
}
