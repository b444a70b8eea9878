package main

import (
	"flag"
	"fmt"
	"os"

	"github.com/copycat-replication/copycat/bench/internal/calls"
	"github.com/copycat-replication/copycat/bench/internal/cli"
)

func main() { os.Exit(command().Main()) }

func command() *cli.Command {
	s := &settings{}
	return &cli.Command{
		Name:        "NATS JetStream",
		About:       "Measures NATS JetStream, its servers and clients in this process.",
		Subscribers: true,
		Flags: func(f *flag.FlagSet) {
			s.call.Flag(f)
			cli.Choice(f, &s.settle, "settle", "`when` a proposal is done: delivery (to the proposer's consumer) or ack (by the stream's leader)", "delivery", "ack")
			f.Int64Var(&s.maxBytes, "max-bytes", -1, "the most that a stream keeps, in `bytes`: older messages are discarded; -1: all")
		},
		Settings: s.String,
		Open:     s.open,
		Join:     s.join,
	}
}

type settings struct {
	call     calls.Kind
	settle   string
	maxBytes int64
}

func (s *settings) String() string {
	if s.call != "" {
		return string(s.call) + " calls, R3 file bucket, sync_interval always, in-process clients, direct gets"
	}
	text := "R3 file streams, sync_interval always, in-process clients, ordered consumers, done at " + s.settle
	if s.maxBytes > 0 {
		text += fmt.Sprintf(", streams keep %d MiB", s.maxBytes>>20)
	}
	return text
}
