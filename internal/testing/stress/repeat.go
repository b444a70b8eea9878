package main

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"log"
	"os"
	"os/exec"
	"time"

	"github.com/copycat-replication/copycat/internal/testing/long"
)

const systemTag = "system"

// testBinary is the compiled tests of the package in dir.
type testBinary struct{ dir, path string }

// tally counts the runs of one test.
type tally struct {
	runs, failures int
	firstFailure   []byte // the output of that run
}

// stress builds the binary, and repeats and reports each test. The error names the tests that did not always pass.
func (b testBinary) stress(ctx context.Context, tests []string, o *options, report *log.Logger) error {
	compile := exec.CommandContext(ctx, "go", "test", "-C", b.dir, "-c", "-tags="+systemTag, "-vet=off", "-ldflags=-s -w", "-o", b.path)
	if out, err := compile.CombinedOutput(); err != nil {
		return fmt.Errorf("%s does not build: %w\n%s", b.dir, err, out)
	}
	var errs []error
	for _, test := range tests {
		began := time.Now()
		t, err := b.repeat(ctx, test, o)
		if t.runs > 0 {
			percent := 100 * float64(t.failures) / float64(t.runs)
			report.Printf("%5.1f %%  %3d of %3d failed  %4.0f s  %s %s", percent, t.failures, t.runs, time.Since(began).Seconds(), b.dir, test)
		}
		if t.failures > 0 {
			file, saveErr := saveOutput(test, t.firstFailure)
			errs = append(errs, fmt.Errorf("%s %s failed: see %s", b.dir, test, file), saveErr)
		}
		errs = append(errs, err)
	}
	return errors.Join(errs...)
}

// repeat gives each run a process of its own, so that a panic, a timeout or a leak that TestMain finds counts once.
// A run that ctx interrupts does not count.
func (b testBinary) repeat(ctx context.Context, test string, o *options) (t tally, _ error) {
	for began := time.Now(); ; {
		cmd := exec.CommandContext(ctx, b.path, "-test.run=^"+test+"$", "-test.v", "-test.timeout=10m")
		cmd.Dir = b.dir
		cmd.Env = append(cmd.Environ(), long.Variable+"="+cmp.Or(os.Getenv(long.Variable), long.CI))
		cmd.WaitDelay = 10 * time.Second // a crashed test's children may keep its output open
		out, err := cmd.CombinedOutput()
		switch {
		case ctx.Err() != nil:
			return t, nil
		case err != nil:
			if t.failures++; t.failures == 1 {
				t.firstFailure = fmt.Appendln(out, err)
			}
		case !bytes.Contains(out, []byte("--- PASS: "+test+" ")):
			return t, fmt.Errorf("%s %s was skipped:\n%s", b.dir, test, out)
		}
		if t.runs++; t.runs == o.count || time.Since(began) >= o.limit {
			return t, nil
		}
	}
}

// saveOutput writes a temporary file that outlives the command.
func saveOutput(test string, output []byte) (name string, _ error) {
	file, err := os.CreateTemp("", "copycat-stress-"+test+"-*.log")
	if err != nil {
		return "", err
	}
	_, err = file.Write(output)
	return file.Name(), errors.Join(err, file.Close())
}
