package nodestatus

import (
	"errors"
	"net/http"
	"slices"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/catalog"
	"github.com/copycat-replication/copycat/internal/fault"
	"github.com/copycat-replication/copycat/raftgroup/api"
)

// Refusal says why a node has refused a request.
type Refusal string

// Error returns the node's words.
func (r Refusal) Error() string { return string(r) }

// refuse turns an error into a Refusal.
func refuse(err error) error {
	if err == nil {
		return nil
	}
	return Refusal(err.Error())
}

// refusals are the errors that blame the request rather than the cluster.
var refusals = []error{fault.ErrConfig, id.ErrMalformed, api.ErrInvalidOptions, api.ErrDeleted, catalog.ErrUnknown, catalog.ErrExists}

// fail answers with an error. The client returns a refusal as a Refusal.
func fail(w http.ResponseWriter, err error) {
	status := http.StatusServiceUnavailable
	if errors.As(err, new(Refusal)) || slices.ContainsFunc(refusals, func(refusal error) bool { return errors.Is(err, refusal) }) {
		status = http.StatusBadRequest
	}
	http.Error(w, err.Error(), status)
}
