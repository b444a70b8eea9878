package nodestatus

import (
	"context"
	"net/http"
	"net/url"
)

// Removal is what the live nodes know of a node that is gone.
type Removal struct {
	Listed     int      `json:"listed"`              // replicas that list it as a member
	Leaderless int      `json:"leaderless"`          // of those, how many know no leader
	Unreached  []string `json:"unreached,omitempty"` // live nodes that did not answer, and why
}

// AskRemoval asks, through the node on a data directory, what is left of another
// node. It changes nothing, and fails if that node is alive or unknown.
func AskRemoval(ctx context.Context, dir, node string) (r Removal, err error) {
	err = call(ctx, http.MethodGet, dir, "/removal?node="+url.QueryEscape(node), &r)
	return r, err
}

// RemoveNode is AskRemoval, and also has all live nodes record the removal.
func RemoveNode(ctx context.Context, dir, node string) (r Removal, err error) {
	err = call(ctx, http.MethodPost, dir, "/removal?node="+url.QueryEscape(node), &r)
	return r, err
}
