package main

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"sync/atomic"
	"text/tabwriter"
	"time"

	bolt "go.etcd.io/bbolt"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/bench/internal/boltload"
	"github.com/copycat-replication/copycat/bench/internal/cli"
	"github.com/copycat-replication/copycat/bench/internal/measure"
	"github.com/copycat-replication/copycat/copycatbolt"
)

const aboutSizes = `bolt sizes imports a bbolt file with random values of 1 kB into a node, starts a node in a second region, and restarts that one.
Each node is a process with default settings, on loopback. A time runs from the start of the node until it has opened the
database and made a write. Memory is the peak of anonymous memory, sampled every 10 ms. The mapped file does not count.
`

const valueSize = 1000

// steps are the rows of the result.
var steps = []string{"import", "new region", "restart"}

// reading is what a node's process reports, once it has started and again when it has stopped.
type reading struct {
	Seconds float64
	PeakMB  float64
	Gossip  string
}

func runSizes(ctx context.Context, args []string, stdout, stderr io.Writer) int {
	f := flag.NewFlagSet("sizes", flag.ContinueOnError)
	mb := f.Int("mb", 100, "`size` of the values together, in MB")
	runs := f.Int("runs", 3, "`number` of runs")
	dir := f.String("dir", os.TempDir(), "`directory` for the nodes' files")
	region := f.String("region", "", "be the node of this region, as the command starts it")
	peer := f.String("peer", "", "that node's peer")
	if code, done := cli.Flags(f, aboutSizes, args, stderr); done {
		return code
	}
	var err error
	switch {
	case *region != "":
		err = serve(ctx, *dir, *region, *peer)
	case *mb < 1 || *runs < 1:
		err = errors.New("-mb and -runs must be positive")
	default:
		err = measureSizes(ctx, *dir, *mb, *runs, stdout)
	}
	if err != nil {
		_, _ = fmt.Fprintln(stderr, err) // the exit code tells too
		return 1
	}
	return 0
}

func measureSizes(ctx context.Context, dir string, mb, runs int, stdout io.Writer) error {
	seconds, peaks := make([][]float64, len(steps)), make([][]float64, len(steps))
	for range runs {
		readings, err := runOnce(ctx, dir, mb)
		if err != nil {
			return err
		}
		for i, r := range readings {
			seconds[i], peaks[i] = append(seconds[i], r.Seconds), append(peaks[i], r.PeakMB)
		}
	}
	table := tabwriter.NewWriter(stdout, 0, 0, 3, ' ', 0)
	_, _ = fmt.Fprintf(table, "%d MB, %d runs\tseconds\tpeak anonymous MB\n", mb, runs) // Flush returns the error
	for i, step := range steps {
		_, _ = fmt.Fprintf(table, "%s\t%s\t%s\n", step, medianAndRange("%.2f", seconds[i]), medianAndRange("%.0f", peaks[i]))
	}
	return table.Flush()
}

func medianAndRange(format string, values []float64) string {
	slices.Sort(values)
	n := len(values)
	return fmt.Sprintf(format+" ("+format+" to "+format+")", (values[(n-1)/2]+values[n/2])/2, values[0], values[n-1])
}

// runOnce returns a reading for each of the steps. The import's peak includes serving the new region.
func runOnce(ctx context.Context, parent string, mb int) (readings []reading, err error) {
	dir, err := os.MkdirTemp(parent, "copycat-bolt-")
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()
	if err := fill(filepath.Join(dir, "first.db"), mb*1e6/valueSize); err != nil {
		return nil, err
	}
	first, stopFirst, err := startNode(ctx, dir, "first", "")
	if err != nil {
		return nil, err
	}
	defer func() {
		stopped, stopErr := stopFirst()
		readings, err = append([]reading{stopped}, readings...), errors.Join(err, stopErr)
	}()
	for range steps[1:] {
		_, stop, err := startNode(ctx, dir, "second", first.Gossip)
		if err != nil {
			return nil, err
		}
		stopped, err := stop()
		if err != nil {
			return nil, err
		}
		readings = append(readings, stopped)
	}
	return readings, nil
}

func fill(path string, values int) error {
	const perTransaction = 10_000
	db, err := bolt.Open(path, 0o600, nil)
	if err != nil {
		return err
	}
	for ; values > 0 && err == nil; values -= perTransaction {
		data := make([]byte, min(values, perTransaction)*valueSize)
		_, _ = rand.Read(data) // it never fails
		err = db.Update(func(tx *bolt.Tx) error {
			for value := range slices.Chunk(data, valueSize) {
				if _, err := new(boltload.Keys).Put(tx, value); err != nil {
					return err
				}
			}
			return nil
		})
	}
	return errors.Join(err, db.Close())
}

func startNode(ctx context.Context, dir, region, peer string) (started reading, stop func() (reading, error), err error) {
	cmd := exec.CommandContext(ctx, os.Args[0], "sizes", "-dir", dir, "-region", region, "-peer", peer)
	cmd.Stderr = os.Stderr
	in, inErr := cmd.StdinPipe()
	out, outErr := cmd.StdoutPipe()
	if err := errors.Join(inErr, outErr); err != nil {
		return started, nil, err
	}
	if err := cmd.Start(); err != nil {
		return started, nil, err
	}
	readings := json.NewDecoder(out)
	if err := readings.Decode(&started); err != nil {
		return started, nil, errors.Join(fmt.Errorf("region %s has not started: %w", region, err), cmd.Wait())
	}
	return started, func() (stopped reading, err error) {
		err = errors.Join(in.Close(), readings.Decode(&stopped), cmd.Wait())
		return stopped, err
	}, nil
}

// serve is a node, until its input ends.
func serve(ctx context.Context, dir, region, peer string) error {
	var peak atomic.Uint64
	go func() { // until the process ends
		for range time.Tick(10 * time.Millisecond) {
			peak.Store(max(peak.Load(), measure.AnonymousMemory()))
		}
	}()
	cfg := copycat.DefaultConfig()
	cfg.CopyCatDataDir, cfg.DataCenter = filepath.Join(dir, region), region
	cfg.CopyCatPort, cfg.GossipPort, cfg.Insecure = 0, 0, true
	if peer != "" {
		cfg.PeersToContact = []string{peer}
	}
	began := time.Now()
	cc, err := copycat.NewCopyCat(cfg)
	if err != nil {
		return err
	}
	defer cc.Shutdown()
	db, err := copycatbolt.Open(ctx, cc, name, filepath.Join(dir, region+".db"), func(tx *copycatbolt.Tx, value []byte, _ copycat.Commit) (uint64, error) {
		return new(boltload.Keys).Put(tx, value)
	}, copycatbolt.WithImport())
	if err != nil {
		return err
	}
	_, err = db.Propose(ctx, make([]byte, valueSize))
	r, out := reading{Seconds: time.Since(began).Seconds(), Gossip: cc.Status().GossipAddress}, json.NewEncoder(os.Stdout)
	if err == nil {
		err = out.Encode(r)
	}
	if err == nil {
		_, err = io.Copy(io.Discard, os.Stdin)
	}
	r.PeakMB = float64(peak.Load()) / 1e6
	return errors.Join(err, db.Close(ctx), out.Encode(r))
}
