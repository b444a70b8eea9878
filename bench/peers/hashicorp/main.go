package main

import (
	"cmp"
	"flag"
	"fmt"
	"os"
	"time"

	"github.com/hashicorp/raft"
	wal "github.com/hashicorp/raft-wal"

	"github.com/copycat-replication/copycat/bench/internal/boltload"
	"github.com/copycat-replication/copycat/bench/internal/cli"
	"github.com/copycat-replication/copycat/bench/internal/load"
)

func main() { os.Exit(command().Main()) }

func command() *cli.Command {
	s := &settings{}
	return &cli.Command{
		Name:  "hashicorp/raft",
		About: "Measures hashicorp/raft with raft-wal and a LogCache.",
		Flags: func(f *flag.FlagSet) {
			f.IntVar(&s.cache, "log-cache", 8192, "`entries` of the LogCache before raft-wal; 0: none")
			f.IntVar(&s.batch, "max-append", 1024, "MaxAppendEntries, in `entries`")
			f.IntVar(&s.inFlight, "in-flight", 2, "MaxRPCsInFlight of the transport, in `requests`")
			f.IntVar(&s.segment, "segment-size", wal.DefaultSegmentSize, "size of raft-wal's files, which are reserved on the disk, one at least for each replica, in `bytes`")
			f.DurationVar(&s.commit, "commit-timeout", 0, "CommitTimeout, a `duration`; 0: the library's 50ms, and 2ms with proposers on followers")
			f.Uint64Var(&s.snapshot, "snapshot-entries", snapshotEntries, "SnapshotThreshold, in `entries`; CopyCat's default is the same")
			f.DurationVar(&s.interval, "snapshot-interval", 0, "SnapshotInterval, a `duration`; 0: the library's 2m, or 5s with a lowered -snapshot-entries")
			f.Uint64Var(&s.trailing, "trailing-logs", 0, "TrailingLogs, in `entries`; 0: the library's 10,240, or a tenth of -snapshot-entries if that is less")
			f.BoolVar(&s.bolt, "bolt", false, "store each change in bbolt")
			s.keys.Flag(f)
			f.BoolVar(&s.counter, "counter", false, "run the FSM of bench takeover, which takes no load")
		},
		Settings: s.String,
		Open:     s.open,
		Join:     s.join,
	}
}

const snapshotEntries = 100_000 // as CopyCat's default

type settings struct {
	cache, batch, inFlight int
	segment                int
	snapshot, trailing     uint64
	commit, interval       time.Duration
	counter, bolt          bool
	keys                   boltload.Keys
}

// commitTimeout is after how long without proposals followers are told of what
// was committed: a proposer on a follower that has its window full waits for it.
func (s *settings) commitTimeout(p load.Plan) time.Duration {
	switch {
	case s.commit > 0:
		return s.commit
	case p.Proposers == load.AtLeader:
		return raft.DefaultConfig().CommitTimeout
	}
	return followerCommit
}

const followerCommit = 2 * time.Millisecond

func (s *settings) String() string {
	segments := ""
	if s.segment != wal.DefaultSegmentSize {
		segments = fmt.Sprintf(" with segments of %d MiB", s.segment>>20)
	}
	commit := "50 ms (2 ms with proposers on followers)"
	if s.commit > 0 {
		commit = s.commit.String()
	}
	database := ""
	if s.bolt {
		database = s.keys.String() + ", "
	}
	return database + fmt.Sprintf("raft-wal%s, LogCache %d, BatchApplyCh, MaxAppendEntries %d, MaxRPCsInFlight %d, SnapshotThreshold %d looked at every %v, TrailingLogs %d, CommitTimeout %s", segments, s.cache, s.batch, s.inFlight, s.snapshot, s.snapshotInterval(), s.trailingLogs(), commit)
}

// snapshotInterval is how often the threshold is looked at: as by default, but where it is set to see
// snapshots come.
func (s *settings) snapshotInterval() time.Duration {
	if s.interval > 0 {
		return s.interval
	}
	if s.snapshot < snapshotEntries {
		return 5 * time.Second
	}
	return raft.DefaultConfig().SnapshotInterval
}

// trailingLogs is the default, but where large entries would fill the disk after a snapshot.
func (s *settings) trailingLogs() uint64 {
	return cmp.Or(s.trailing, min(raft.DefaultConfig().TrailingLogs, s.snapshot/10))
}
