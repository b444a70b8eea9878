// Command runs starts a numbered run every second, on the leader of its servers. Each leader reads the last number
// once and counts on, which is safe only because a former leader's commands are fenced. Start it on each machine,
// with the flags of copycat.Config.
package main

import (
	"context"
	"flag"
	"fmt"
	"io"
	"log"
	"os"
	"os/signal"
	"strconv"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/hashicorp/raft"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/hashiraft"
)

// lastRun is an ordinary raft.FSM. Each command is the number of a run.
type lastRun struct{ number atomic.Int64 }

func (f *lastRun) Apply(l *raft.Log) any {
	n, err := strconv.ParseInt(string(l.Data), 10, 64)
	if err == nil {
		f.number.Store(n)
	}
	return err
}

func (f *lastRun) Snapshot() (raft.FSMSnapshot, error) { return snapshot(f.number.Load()), nil }

func (f *lastRun) Restore(from io.ReadCloser) error {
	var n int64
	_, err := fmt.Fscan(from, &n)
	f.number.Store(n)
	return err
}

type snapshot int64

func (s snapshot) Persist(sink raft.SnapshotSink) error {
	if _, err := fmt.Fprint(sink, s); err != nil {
		return err
	}
	return sink.Close()
}

func (snapshot) Release() {}

// serve leads whenever it can, until ctx ends or the FSM stops.
func serve(ctx context.Context, cc copycat.CopyCat, address string, start func(run int64)) error {
	fsm := new(lastRun)
	candidate := hashiraft.AsCandidate(raft.ServerID(cc.Status().NodeID), raft.ServerAddress(address))
	group, err := hashiraft.Open(ctx, cc, copycat.NamedID("runs"), fsm, candidate)
	if err != nil {
		return err
	}
	for {
		leader, err := group.Lead(ctx) // returns when this process leads, and the FSM has all earlier commands
		if err != nil {
			return err
		}
		if err := work(ctx, leader, fsm.number.Load(), start); err != nil {
			log.Printf("term %d ends: %v", leader.Term(), err)
		}
		_ = leader.Resign(ctx) // fails if the term has ended already
	}
}

// work numbers the runs of one term.
func work(ctx context.Context, leader *hashiraft.Leader, last int64, start func(run int64)) error {
	for run := last + 1; ; run++ {
		applying, cancel := context.WithTimeout(ctx, 5*time.Second) // a hung FSM then ends the term
		err := leader.ApplyContext(applying, raft.Log{Data: strconv.AppendInt(nil, run, 10)}).Error()
		cancel()
		if err != nil {
			return err
		}
		start(run)
		select {
		case <-time.After(time.Second):
		case <-leader.Context().Done():
			return context.Cause(leader.Context())
		case <-ctx.Done():
			return nil
		}
	}
}

// runServer starts a node from the command line's flags, and serves until ctx ends.
func runServer(ctx context.Context, args []string, start func(run int64)) error {
	flags := flag.NewFlagSet("runs", flag.ExitOnError)
	address := flags.String("api", "localhost:8080", "the `address` that other servers see while this one leads")
	config := copycat.DefaultConfig()
	if err := config.ParseFlags(flags, args); err != nil { // -host, -peers, -bootstrap-expect, -cluster-key-file
		return err
	}
	if flags.NArg() > 0 {
		return fmt.Errorf("unexpected argument %q", flags.Arg(0))
	}
	cc, err := copycat.NewCopyCatContext(ctx, config)
	if err != nil {
		return err
	}
	defer cc.Shutdown()
	return serve(ctx, cc, *address, start)
}

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	err := runServer(ctx, os.Args[1:], func(run int64) { log.Println("starting run", run) })
	if ctx.Err() == nil {
		log.Fatal(err)
	}
}
