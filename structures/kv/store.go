package kv

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/copycat-replication/copycat/internal/structure/kvpb"
	"github.com/copycat-replication/copycat/structures"
	"github.com/copycat-replication/copycat/structures/internal/base"
	"github.com/copycat-replication/copycat/structures/internal/kvstate"
)

// store is the part of a Map that does not depend on the type of its values. It commits commands.
type store struct {
	handle  *base.Handle[kvstate.Outcome]
	state   *kvstate.Machine // guarded by handle
	renewer *renewer         // a pointer keeps Map comparable
	limit   base.Limit
}

// commit applies a command, or returns why it was refused. It waits for reservations in its way.
func (s *store) commit(ctx context.Context, op string, cmd *kvpb.Command) (kvstate.Outcome, error) {
	for {
		out, err := s.attempt(ctx, cmd)
		if err != nil {
			return kvstate.Outcome{}, s.handle.Wrap(op, err)
		}
		if out.Applied {
			return out, nil
		}
		again := *cmd
		again.Ticket, cmd = out.Ticket, &again
	}
}

// attempt proposes a command once. If a reservation refuses it, attempt waits for the end of that and
// returns an outcome that is not applied, with the ticket for the next attempt, unless it has to overtake.
// Other refusals are errors.
func (s *store) attempt(ctx context.Context, cmd *kvpb.Command) (kvstate.Outcome, error) {
	began := time.Now()
	out, err := s.handle.ProposeWithin(ctx, s.limit, versionOf(cmd), cmd)
	if err != nil || out.Applied {
		return out, err
	}
	switch r := cmp.Or(out.Refusal, &kvstate.Refusal{}); r.Why {
	case kvstate.Reserved:
		return s.awaitTurn(ctx, cmd, out, time.Since(began))
	case kvstate.Conflict:
		return out, &ConflictError{Key: r.Name, Revision: r.Number}
	case kvstate.Fenced:
		return out, &FencedError{Name: r.Name, Highest: r.Number}
	case kvstate.NoLease:
		return out, leaseNotFound(r.Number)
	case kvstate.NoKey:
		return out, ErrNotFound
	default:
		return out, structures.ErrInvalid
	}
}

// versionOf returns the oldest format version that can express a command.
func versionOf(cmd *kvpb.Command) byte {
	version := base.V1
	if needsV2(cmd) {
		version = base.V2
	}
	for _, w := range cmd.Writes {
		version = max(version, base.VersionFor(w.Value))
	}
	return version
}

// needsV2 reports whether format version 1 cannot express a command.
func needsV2(cmd *kvpb.Command) bool {
	return cmd.Ticket != 0 || cmd.TrimThrough != 0 || cmd.Lease != nil || cmd.Reserve != nil || slices.ContainsFunc(cmd.Writes, func(w *kvpb.Write) bool {
		return w.Type > kvpb.Write_DELETE_RANGE || w.Lease != 0 || w.KeepTtl || len(w.Fences) > 0
	})
}
