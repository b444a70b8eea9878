package nodestatus

import (
	"context"
	"net/http"
	"net/url"
)

// AskSurvey is AskHoldings without the catalog: the node asks all live nodes, and the record stays zero.
// The error is errors.ErrUnsupported if the node is too old.
func AskSurvey(ctx context.Context, dir, structure string) (Holdings, error) {
	var h Holdings
	err := call(ctx, http.MethodGet, dir, "/survey?structure="+url.QueryEscape(structure), &h)
	return h, err
}
