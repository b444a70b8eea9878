// Package counter is the program of "bench takeover". It is written for hashicorp/raft, and also runs on hashiraft.
package counter

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/hashicorp/raft"

	"github.com/copycat-replication/copycat/bench/internal/load"
	"github.com/copycat-replication/copycat/bench/internal/remote"
)

// ErrNoLoad refuses the commands of the bench that run a load.
var ErrNoLoad = fmt.Errorf("the counter runs only in bench takeover: %w", load.ErrUnsupported)

// Leader is a *raft.Raft that leads, or a *hashiraft.Leader.
type Leader interface {
	Apply(command []byte, timeout time.Duration) raft.ApplyFuture
}

// Program is a node whose library applies its log to an FSM. It takes calls of remote.OpLead, and no load.
type Program struct {
	load.System
	// Lead waits until this node's program leads.
	Lead func(context.Context) (Leader, error)
}

// Propose returns ErrNoLoad.
func (Program) Propose(int, int, []byte) error { return ErrNoLoad }

// OpenClient implements remote.Opener.
func (p Program) OpenClient(context.Context, string) (remote.Client, error) { return p.call, nil }

func (p Program) call(ctx context.Context, c *remote.Call) (string, error) {
	if c.Op != remote.OpLead {
		return "", ErrNoLoad
	}
	leader, err := p.Lead(ctx)
	if err != nil {
		return "", err
	}
	applied := leader.Apply([]byte(c.Value), c.Timeout)
	if err := applied.Error(); err != nil {
		return "", err
	}
	return fmt.Sprint(applied.Response()), nil
}

// FSM counts its commands.
type FSM struct{ count uint64 }

// Apply returns the new count.
func (f *FSM) Apply(*raft.Log) any {
	f.count++
	return f.count
}

// Snapshot implements raft.FSM.
func (f *FSM) Snapshot() (raft.FSMSnapshot, error) { return snapshot(f.count), nil }

// Restore implements raft.FSM.
func (f *FSM) Restore(from io.ReadCloser) error {
	return errors.Join(binary.Read(from, binary.BigEndian, &f.count), from.Close())
}

type snapshot uint64

func (s snapshot) Persist(sink raft.SnapshotSink) error {
	if err := binary.Write(sink, binary.BigEndian, s); err != nil {
		return errors.Join(err, sink.Cancel())
	}
	return sink.Close()
}

func (snapshot) Release() {}
