package hostenv

import (
	"fmt"
	"strings"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/raftgroup/api"
)

// Named adds a structure's name to an error that shows its ID. An error whose type is documented keeps
// that type, because programs may use a type assertion.
func (e *Env) Named(s id.Structure, err error) error {
	if err == nil || e.NameOf == nil {
		return err
	}
	name := e.NameOf(s)
	if name == "" {
		return err
	}
	switch typed := err.(type) { //nolint:errorlint // only the outermost type matters
	case *api.ProposalError:
		named := *typed
		named.Name = name
		return &named
	case *api.UpgradeError:
		named := *typed
		named.Name = name
		return &named
	case *api.DivergenceError:
		named := *typed
		named.Name = name
		return &named
	}
	text, quoted := err.Error(), fmt.Sprintf(" (%q)", name)
	end := strings.Index(text, s.String())
	if end < 0 || strings.Contains(text, quoted) {
		return err
	}
	end += strings.IndexAny(text[end:]+" ", ":, ") // an incarnation may follow the ID
	return &namedError{text[:end] + quoted + text[end:], err}
}

type namedError struct {
	text string
	err  error
}

func (e *namedError) Error() string { return e.text }
func (e *namedError) Unwrap() error { return e.err }
