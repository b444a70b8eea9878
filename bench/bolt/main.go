// Bolt measures package copycatbolt with default settings. Its nodes run the scenario bolt, beside hashicorp/raft:
//
//	go run ./bench compare -scenario bolt
//
// Its command sizes measures the import, a new region and a restart:
//
//	go run ./bench/bolt sizes -mb 1000
//
// It is apart from the driver of CopyCat, because that is also built with the last release.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"path/filepath"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/bench/internal/boltload"
	"github.com/copycat-replication/copycat/bench/internal/cli"
	"github.com/copycat-replication/copycat/bench/internal/driver"
	"github.com/copycat-replication/copycat/bench/internal/load"
	"github.com/copycat-replication/copycat/bench/internal/remote"
	"github.com/copycat-replication/copycat/copycatbolt"
)

const name = "values"

var errNeedsCallers = fmt.Errorf("%w: copycatbolt needs bench cluster -blocking", load.ErrUnsupported)

func main() {
	if len(os.Args) > 1 && os.Args[1] == "sizes" {
		os.Exit(cli.Main(runSizes, os.Args[2:]))
	}
	os.Exit(command().Main())
}

func command() *cli.Command {
	s := new(settings)
	return &cli.Command{
		Name:     "copycatbolt",
		About:    "A node of the scenario bolt. The command sizes measures the import, a new region and a restart.",
		Flags:    s.flags,
		Settings: s.String,
		Open:     func(context.Context, string, *load.Load) (load.System, error) { return nil, errNeedsCallers },
		Join: func(ctx context.Context, place *remote.Place, l *load.Load) (load.System, error) {
			return join(ctx, place, l, s)
		},
	}
}

type settings struct {
	keys   boltload.Keys
	update bool
}

func (s *settings) flags(f *flag.FlagSet) {
	s.keys.Flag(f)
	f.BoolVar(&s.update, "update", false, "get and put a new key in Update, instead of proposing to an Apply function; ignores -keys")
}

func (s *settings) String() string {
	if s.update {
		return "bbolt, Update on distinct keys"
	}
	return s.keys.String()
}

// member is one node with its copy.
type member struct {
	load.System
	self    int
	node    copycat.CopyCat
	db      *copycatbolt.DB[[]byte, uint64]
	updates *updates // nil without -update
}

// join does not tell the consumer of snapshots, so a run fails if a copy falls behind one.
func join(ctx context.Context, place *remote.Place, l *load.Load, s *settings) (_ load.System, err error) {
	m, consumer := &member{self: place.Self}, l.Consumer(place.Self, 0)
	apply := func(tx *copycatbolt.Tx, payload []byte, _ copycat.Commit) (uint64, error) {
		tx.OnCommit(func() { consumer.Applied(payload) })
		return s.keys.Put(tx, payload)
	}
	var opts []copycatbolt.Option
	if s.update {
		m.updates = &updates{consumer: consumer}
		opts = append(opts, copycatbolt.WithChangeHandler(m.updates.consume))
	}
	m.System, err = driver.JoinWith(ctx, place, l, func(ctx context.Context, cc copycat.CopyCat, _ *copycat.ID) (err error) {
		m.node = cc
		m.db, err = copycatbolt.Open(ctx, cc, name, filepath.Join(place.Dir, "values.db"), apply, opts...)
		if err == nil && s.update {
			m.updates.db.Store(m.db.Database)
		}
		return err
	})
	return m, err
}

// Leader fails unless this node leads.
func (m *member) Leader(int) (int, error) {
	if status, _ := m.node.DataStructureStatus(copycat.NamedID(name)); status.Role != "leader" {
		return 0, fmt.Errorf("node %d is a %s", m.self, status.Role)
	}
	return m.self, nil
}

func (m *member) Propose(int, int, []byte) error { return errNeedsCallers }

// Call implements load.Blocker.
func (m *member) Call(ctx context.Context, _, _ int, payload []byte) error {
	if m.updates != nil {
		return m.updates.put(ctx, payload)
	}
	_, err := m.db.Propose(ctx, payload)
	return err
}

func (m *member) Close() error {
	return errors.Join(m.System.Close(), m.db.Close(context.Background()))
}
