package catalog

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/raftgroup"
	"github.com/copycat-replication/copycat/raftgroup/api"
)

// Seed writes the structures of a new one-node cluster, and then the catalog that lists them.
type Seed struct {
	Seeder raftgroup.Seeder
	Node   id.Node

	commands [][]byte
	labels   []Labeled
}

// seedIndex is the index of a restored catalog after its first command, which marks it like a recovered one.
const seedIndex = 1 + recoveryGap

// Import stores a structure's export.
func (s *Seed) Import(from io.Reader, structure id.Structure) (api.ExportInfo, error) {
	index := seedIndex + uint64(len(s.commands))
	genesis, info, err := s.Seeder.Import(from, id.Group{Structure: structure, Incarnation: id.Incarnation{Birth: index + 1}})
	if err != nil {
		return info, err
	}
	create := createCommand{structure: structure, token: genesis.Token, members: genesis.Members, options: info.Options, basis: index}
	command, err := encodeCommand(create, Nonce(genesis.Token))
	s.commands = append(s.commands, command)
	return info, err
}

// Label records the label of an imported structure.
func (s *Seed) Label(structure id.Structure, l Label) {
	if l != (Label{}) {
		s.labels = append(s.labels, Labeled{Structure: structure, Label: l})
	}
}

// Finish stores the catalog.
func (s *Seed) Finish() error {
	advance, err := encodeCommand(advanceCommand{by: recoveryGap}, Nonce{})
	if err != nil {
		return err
	}
	for some := range slices.Chunk(s.labels, labelBatch) {
		command, err := encodeCommand(labelCommand(some), Nonce{})
		if err != nil {
			return err
		}
		s.commands = append(s.commands, command)
	}
	return s.Seeder.Found(foundingGenesis(s.Node), append([][]byte{advance}, s.commands...))
}

// Adopt is Create for a structure whose first replica was imported on this node.
func (s *Service) Adopt(ctx context.Context, replica *raftgroup.Imported) error {
	ctx, cancel := s.within(ctx)
	defer cancel()
	genesis, structure := replica.Genesis, replica.Genesis.Group.Structure
	// This index is a valid basis, because nobody can abandon the token before Prepare.
	now, err := s.command(ctx, barrierCommand{structure})
	rec := now.Record
	if err == nil && !rec.Lives() {
		rec, err = s.orUnrecorded(ctx, structure, rec)
	}
	if err != nil {
		return err
	}
	if rec.Lives() {
		return &ExistsError{Record: rec}
	}
	s.creator.holdToken(genesis.Token)
	defer s.creator.forgetToken(genesis.Token)
	if err := replica.Outlast(rec.Leases); err != nil {
		return err
	}
	if err := replica.Prepare(); err != nil {
		return err
	}
	res, err := s.command(ctx, createCommand{
		structure: structure, token: genesis.Token, members: genesis.Members, options: replica.Info.Options,
		basis: now.Index, strict: true, after: rec.Incarnation.Birth,
	})
	if err != nil {
		return fmt.Errorf("%w: %w", api.ErrOutcomeUnknown, err) // the sweeper starts or removes the replica
	}
	if res.Outcome == Created {
		s.creator.startAll(ctx, genesis, res.Record.Incarnation)
		s.cfg.Engine.PassOver(structure, res.Record.Ends)
		return nil
	}
	s.creator.discardAll(genesis)
	switch res.Outcome {
	case Exists:
		return &ExistsError{Record: res.Record}
	case Deleted:
		return &DeletedError{Structure: structure, Incarnation: res.Record.Incarnation}
	}
	return fmt.Errorf("%w: the creation is %s", ErrCatalogUnavailable, res.Outcome)
}

// UndoAdoptions deletes the structures that Adopt has created from these replicas, and spares any later incarnation.
// It works in the background, for the timeout at most. The channel gets the result, which nobody has to receive.
func (s *Service) UndoAdoptions(replicas []*raftgroup.Imported, timeout time.Duration) <-chan error {
	result := make(chan error, 1)
	undo := func() {
		ctx, cancel := s.tasks.Within(s.ctx, timeout)
		defer cancel()
		var failed error
		for some := range slices.Chunk(replicas, perSweep) {
			errs := make([]error, len(some))
			s.atOnce(len(some), func(i int) { errs[i] = s.undoAdoption(ctx, some[i].Genesis) })
			failed = cmp.Or(failed, cmp.Or(errs...))
		}
		result <- failed
	}
	if !s.spawn(undo) {
		result <- ErrClosed
	}
	return result
}

func (s *Service) undoAdoption(ctx context.Context, genesis api.Genesis) error {
	rec, err := s.Record(ctx, genesis.Group.Structure)
	if err != nil || !rec.Lives() || rec.Token != genesis.Token {
		return err
	}
	return s.DeleteRecord(ctx, rec)
}

// Locate is Confirm that also finds a structure which a recovered catalog has not registered again yet.
func (s *Service) Locate(ctx context.Context, structure id.Structure) (Record, error) {
	rec, err := s.Record(ctx, structure)
	if err == nil && !rec.Lives() {
		rec, err = s.orUnrecorded(ctx, structure, rec)
	}
	if err != nil {
		return Record{}, err
	}
	return living(structure, rec)
}
