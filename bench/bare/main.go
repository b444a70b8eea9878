package main

import (
	"flag"
	"fmt"
	"os"

	"github.com/copycat-replication/copycat/bench/internal/cli"
)

func main() { os.Exit(command().Main()) }

type settings struct {
	batches   int
	ringBytes int64
}

func command() *cli.Command {
	s := &settings{ringBytes: 64 << 20} // as a segment of CopyCat's log
	return &cli.Command{
		Name:  "bare",
		About: "Measures synced copies over TCP, without consensus: what this machine allows. Only node 0 proposes.",
		Flags: func(f *flag.FlagSet) {
			cli.Choice(f, new(string), "wait", "deprecated: writes wait in the system call with either `value`", "call", "poller")
			f.IntVar(&s.batches, "batches", 1, "`number` of batches under way at most, which share what is outstanding")
		},
		Settings: func() string {
			return fmt.Sprintf("proposers always at the leader, batches under way %d", s.batches)
		},
		Open: s.open,
	}
}
