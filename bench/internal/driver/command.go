package driver

import (
	"flag"
	"fmt"
	"strings"
	"time"

	"github.com/copycat-replication/copycat/bench/internal/calls"
	"github.com/copycat-replication/copycat/bench/internal/cli"
	"github.com/copycat-replication/copycat/bench/internal/report"
)

const about = `bench measures CopyCat, through its public API. Beside that:

  bench compare -h    CopyCat and its peers side by side, in named scenarios
  bench report -h     tables and plots of earlier comparisons
  bench cluster -h    a steady load, with one process for each node
  bench failover -h   how long a SIGKILL of the leader's process stops commits
  bench takeover -h   how soon a program on hashiraft or hashicorp/raft has its next leader
  bench wan -h        CopyCat or a peer between data centers: emulated, or your own
  bench all -h        everything that docs/performance.md shows
  bench check -h      the working tree against the last release`

// Command returns CopyCat as a system to measure, with its own flags.
func Command() *cli.Command { return command(&settings{}) }

func command(s *settings) *cli.Command {
	return &cli.Command{
		Name:        "copycat",
		About:       about,
		Subscribers: true,
		Flags: func(f *flag.FlagSet) {
			s.call.Flag(f)
			f.Uint64Var(&s.snapshotEntries, "snapshot-entries", 0, "a snapshot is due after that many `commits`; 0: the default")
			f.Uint64Var(&s.snapshotBytes, "snapshot-bytes", 0, "a snapshot is due after that many `bytes` of commits; 0: the default")
			cli.Choice(f, &s.api, "api", "`how` all subscribe: channels, handle (channels with confirmations), or machine (a StateMachine that CopyCat calls)", apiChannels, apiHandle, apiMachine)
			f.BoolVar(&s.ownsChanges, "own", false, "a state machine gets its own copy of each change, as channels do, instead of borrowing it")
			f.BoolVar(&s.detached, "detached", false, "create the structures without subscriptions; for -measure idle")
			cli.Choice(f, &s.handles, "handles", "open ready-made structures of this `kind`, or all kinds in turn, in place of subscriptions; for -measure idle", kindNames()...)
			f.BoolVar(&s.down, "down", false, "shut one node down before the warm-up; for -measure idle")
			cli.Choice(f, &s.beside, "beside", "`what` goes on in one more structure beside those that are measured: stuck (one of its consumers does not\nread), snapshot (one is made and sent, which takes 48 s for 1 GB), snapshots (again and again,\nfor which it is sent 50 MB a second) or both (stuck, and snapshot in another one); empty: nothing", "", besideStuck, besideSnapshot, besideSnapshots, besideBoth)
			f.Int64Var(&s.besideBytes, "beside-bytes", 256<<20, "size of each of those snapshots, in `bytes`")
			f.BoolVar(&s.archive, "archive", false, "keep a continuous archive in a directory; only with all nodes in one process")
			f.BoolVar(&s.encrypt, "encrypt", false, "encrypt the structures with a keyring")
			f.BoolVar(&s.key, "key", false, "give the nodes a cluster key and no certificates, which encrypts their traffic")
			f.BoolVar(&s.singlePort, "single-port", false, "gossip shares the port for replication")
			f.DurationVar(&s.readDelay, "read-delay", 0, "read delay of the structures, as a `duration`; only with a process for each node")
			f.StringVar(&s.logLevel, "log", "", "write the nodes' log of this `level` and above (debug, info, warn, error) to stderr")
		},
		Settings: s.String,
		Open:     s.open,
		Join:     s.join,
	}
}

// settings are CopyCat's own flags.
type settings struct {
	call                           calls.Kind
	snapshotEntries, snapshotBytes uint64
	logLevel                       string
	api                            string // apiChannels, apiHandle or apiMachine
	openChannels                   openChannels
	encrypt, archive, singlePort   bool
	key, detached, down            bool
	ownsChanges                    bool
	handles                        string // "", allKinds or a kind's name
	beside                         string // "", or what goes on there: besideStuck and its like
	besideBytes                    int64
	readDelay                      time.Duration
}

// String names what is not the default.
func (s *settings) String() string {
	var parts []string
	if s.call != "" {
		parts = append(parts, string(s.call)+" calls")
	}
	if s.snapshotEntries > 0 {
		parts = append(parts, fmt.Sprintf("snapshot after %d commits", s.snapshotEntries))
	}
	if s.snapshotBytes > 0 {
		parts = append(parts, fmt.Sprintf("snapshot after %d bytes", s.snapshotBytes))
	}
	if s.api == apiHandle {
		parts = append(parts, "channels with confirmations")
	}
	if s.api == apiMachine {
		parts = append(parts, "subscriptions with a state machine")
	}
	if s.ownsChanges {
		parts = append(parts, "state machines own their changes")
	}
	if s.encrypt {
		parts = append(parts, "encrypted")
	}
	if s.key {
		parts = append(parts, "cluster key")
	}
	if s.archive {
		parts = append(parts, "archived")
	}
	if s.singlePort {
		parts = append(parts, "single port")
	}
	if s.readDelay > 0 {
		parts = append(parts, "read delay "+s.readDelay.String())
	}
	if s.detached {
		parts = append(parts, "no subscriptions")
	}
	if s.handles != "" {
		parts = append(parts, "handles: "+s.handles)
	}
	if s.down {
		parts = append(parts, "one node down")
	}
	switch size := report.Size(float64(s.besideBytes)); s.beside {
	case besideStuck:
		parts = append(parts, "beside a structure with a consumer that does not read")
	case besideSnapshot:
		parts = append(parts, "beside a structure with one snapshot of "+size)
	case besideBoth:
		parts = append(parts, "beside a structure with a consumer that does not read, and one with a snapshot of "+size)
	case besideSnapshots:
		parts = append(parts, "beside a structure with snapshots of "+size)
	}
	if s.logLevel != "" {
		parts = append(parts, "log "+s.logLevel)
	}
	return strings.Join(parts, ", ")
}
