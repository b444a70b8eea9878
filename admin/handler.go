package admin

import (
	"net/http"
	"path"
	"strings"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/internal/node"
)

// Handler returns the HTTP interface of a node. It routes by the last path segment, so it works under any
// prefix, with or without http.StripPrefix. It runs nothing between requests, and need not be closed.
//
// The page and its data need the value that copycat.NewCopyCat returned. For another implementation of
// CopyCat, status.json answers 501.
func Handler(cc copycat.CopyCat) http.Handler {
	h := &handler{cc: cc, page: newPage()}
	if n, err := node.Of(cc); err == nil {
		h.node, h.cluster = n, &clusterCache{survey: n.Survey}
	}
	return h
}

type handler struct {
	cc      copycat.CopyCat
	page    page
	node    *node.Node    // nil for another implementation of CopyCat
	cluster *clusterCache // likewise
}

func (h *handler) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	w.Header().Set("Cache-Control", "no-store")
	w.Header().Set("X-Content-Type-Options", "nosniff")
	w.Header().Set("Content-Security-Policy", h.page.policy)
	// The prefix is unknown, so any path may be the page's. A probe with a mistyped path must still fail.
	browser := strings.Contains(r.Header.Get("Accept"), "text/html")
	directory := r.URL.Path == "" || strings.HasSuffix(r.URL.Path, "/")
	switch name := path.Base(r.URL.Path); {
	case r.Method != http.MethodGet && r.Method != http.MethodHead:
		w.Header().Set("Allow", "GET, HEAD")
		http.Error(w, "this interface is read-only", http.StatusMethodNotAllowed)
	case h.cc == nil:
		http.Error(w, "admin.Handler was given no node", http.StatusInternalServerError)
	case browser && directory: // also under a prefix such as /metrics/
		h.page.serve(w)
	case name == "metrics":
		w.Header().Set("Content-Type", "text/plain; version=0.0.4; charset=utf-8")
		_ = h.cc.WriteMetrics(w) // fails only if the client is gone
	case name == "livez":
		answerProbe(w, notLive(h.probeStatus(false)))
	case name == "readyz":
		answerProbe(w, h.notReady(r.Context()))
	case name == "status.json":
		h.serveStatus(w, r)
	case browser || directory:
		h.page.serve(w)
	default:
		http.Error(w, "not found: the routes are /, /status.json, /metrics, /livez and /readyz", http.StatusNotFound)
	}
}
