package base

import (
	"errors"
	"fmt"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/internal/control/mirror"
)

// deletedError is the refusal to open a deleted name. Its text is the same whichever layer has noticed the deletion.
type deletedError struct {
	name  string
	cause error
}

func (e *deletedError) Error() string {
	return fmt.Sprintf("%v; to use the name again, call CreateDataStructure with copycat.NamedID(%q), or restore a backup", copycat.ErrDeleted, e.name)
}

func (e *deletedError) Unwrap() error { return e.cause }

// explainDeletion adds the remedy to an error of Open. It does not apply to the CLI, or to a shard, which its store creates.
func explainDeletion(cc copycat.CopyCat, cfg Config, err error) error {
	if _, isCLI := cc.(*mirror.Node); isCLI || cfg.Format.Kind == Shard || !errors.Is(err, copycat.ErrDeleted) {
		return err
	}
	return &deletedError{cfg.Name, err}
}
