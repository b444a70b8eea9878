package nodestatus

import (
	"context"
	"net/http"
	"net/url"
	"time"
)

// Leave has the node on a data directory leave its cluster and shut down. If that takes longer than
// within, or ctx ends, the node stays with the replicas that have not moved yet.
func Leave(ctx context.Context, dir string, within time.Duration) error {
	return call(ctx, http.MethodPost, dir, "/leave?within="+url.QueryEscape(within.String()), &struct{}{})
}

func serveLeave(leave func(context.Context) error) http.HandlerFunc {
	return func(w http.ResponseWriter, req *http.Request) {
		within, err := time.ParseDuration(req.URL.Query().Get("within"))
		if err == nil {
			err = http.NewResponseController(w).SetWriteDeadline(time.Time{}) // snapshots take longer than the server's
		}
		if err != nil {
			http.Error(w, err.Error(), http.StatusBadRequest)
			return
		}
		answer(within, func(ctx context.Context, _ url.Values) (struct{}, error) { return struct{}{}, leave(ctx) })(w, req)
	}
}
