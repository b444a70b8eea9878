package main

import (
	"flag"
	"fmt"
	"os"

	"github.com/copycat-replication/copycat/bench/internal/cli"
	"github.com/copycat-replication/copycat/bench/internal/report"
)

func main() { os.Exit(command().Main()) }

// Where a goroutine waits for the disk.
const (
	inPoller = "poller"
	inCall   = "call"
)

type settings struct {
	wait      string
	batches   int
	ringBytes int64
}

func command() *cli.Command {
	s := &settings{ringBytes: 64 << 20} // as a segment of CopyCat's log
	return &cli.Command{
		Name:  report.Yardstick,
		About: "Measures synced copies over TCP, without consensus: what this machine allows. Only node 0 proposes.",
		Flags: func(f *flag.FlagSet) {
			cli.Choice(f, &s.wait, "wait", "`where` small writes wait for the disk: in Go's poller, or in the system call", inPoller, inCall)
			f.IntVar(&s.batches, "batches", 1, "`number` of batches under way at most, which share what is outstanding")
		},
		Settings: func() string {
			return fmt.Sprintf("proposers always at the leader, batches under way %d, waits in the %s", s.batches, s.wait)
		},
		Open: s.open,
	}
}
