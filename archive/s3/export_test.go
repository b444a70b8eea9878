package s3

import (
	"context"
	"net/http"

	"github.com/copycat-replication/copycat/archive"
)

// NewPatient is New for a store that waits for a stalled request instead of repeating it. A server may still
// apply a request that was given up, so only this store sees each call take effect exactly once.
func NewPatient(c Config) (archive.Store, error) {
	return newStore(c, func(t *http.Transport) http.RoundTripper {
		next := systemNetwork(t)
		return roundTripper(func(r *http.Request) (*http.Response, error) {
			if err := r.Context().Err(); err != nil {
				return nil, err
			}
			return next.RoundTrip(r.WithContext(context.WithoutCancel(r.Context())))
		})
	}, nil)
}
