// Package admin serves a node's metrics and probes over HTTP.
package admin

import (
	"net/http"
	"path"

	"github.com/copycat-replication/copycat"
)

// Handler returns the read-only HTTP interface of a node. Mount it under any prefix.
func Handler(cc copycat.CopyCat) http.Handler { return &handler{cc: cc} }

type handler struct{ cc copycat.CopyCat }

func (h *handler) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	switch path.Base(r.URL.Path) {
	case "metrics":
		w.Header().Set("Content-Type", "text/plain; version=0.0.4; charset=utf-8")
		_ = h.cc.WriteMetrics(w) // fails only if the client is gone
	case "livez":
		answerProbe(w, notLive(h.cc.Status()))
	case "readyz":
		answerProbe(w, notReady(h.cc.Status()))
	default:
		http.NotFound(w, r)
	}
}
