package catalog

import (
	"context"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/catalog/catalogpb"
)

// Lookup asks a holder of the catalog about a structure: the answer is as old as the
// holder is behind. The errors are those of Confirm.
func (s *Service) Lookup(ctx context.Context, structure id.Structure) (Record, error) {
	rec, _, err := s.lookup(ctx, structure)
	if err != nil {
		return Record{}, err
	}
	return living(structure, rec)
}

// StepOf names the step of a birth that a call to another node is, for tests
// from outside that tell them apart.
func StepOf(method uint16, request []byte) string {
	switch method {
	case methodPrepare:
		return "prepare"
	case methodStart:
		return "start"
	case methodDiscard:
		return "discard"
	case methodCommand, methodCommand2:
		var m catalogpb.Command
		if err := unmarshal(callMagic, callVersion, request, &m); err != nil {
			return "nonsense"
		}
		if c, err := fromProto(&m, 2); err == nil {
			if _, ok := c.(createCommand); ok {
				return "create"
			}
		}
		return "command"
	}
	return "ask"
}
