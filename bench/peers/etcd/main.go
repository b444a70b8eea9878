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
		Name:        "etcd",
		About:       "Measures etcd, embedded, with a client in its process.",
		Subscribers: true,
		Flags: func(f *flag.FlagSet) {
			s.call.Flag(f)
			f.Uint64Var(&s.snapshot, "snapshot-entries", 10_000, "SnapshotCount, in `entries`: etcd's default")
			f.BoolVar(&s.watch, "watch", true, "hand every change to a watcher on each member; without that, nothing is checked")
			f.StringVar(&s.retention, "retention", "", "`how long` old values of a key are kept, such as 1m (AutoCompactionRetention); empty: for ever")
		},
		Settings: s.String,
		Open:     s.open,
		Join:     s.join,
	}
}

type settings struct {
	call      calls.Kind
	snapshot  uint64
	retention string
	watch     bool
}

func (s *settings) String() string {
	if s.call != "" {
		return fmt.Sprintf("%s calls, embedded, in-process client, no watchers, SnapshotCount %d", s.call, s.snapshot)
	}
	watchers := "watchers"
	if !s.watch {
		watchers = "no watchers"
	}
	text := fmt.Sprintf("embedded, in-process client, a range of keys for a structure, %s, SnapshotCount %d", watchers, s.snapshot)
	if s.retention != "" {
		text += ", old values compacted after " + s.retention
	}
	return text
}
