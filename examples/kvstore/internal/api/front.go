package api

import (
	"errors"
	"io"
	"net/http"
	"path"
	"strings"
	"sync/atomic"
)

var (
	errJoining = errors.New("the server is starting and waits for its cluster")
	errNoRoute = refuse(http.StatusNotFound, "no such route; keys are below "+KeysPath+", and the probes are /livez and /readyz")
)

// Front passes requests to a Server. Until the node has joined and there is one, it is live and unavailable.
type Front struct{ server atomic.Pointer[Server] }

// Attach directs all further requests to s.
func (f *Front) Attach(s *Server) { f.server.Store(s) }

func (f *Front) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	switch s, page := f.server.Load(), adminPage(r); {
	case s != nil:
		s.ServeHTTP(w, r)
	case page == "livez":
		w.Header().Set("Cache-Control", "no-store")
		_, _ = io.WriteString(w, "ok\n") // fails only if the client is gone
	case page == "" && !strings.HasPrefix(r.URL.Path, "/v1/"):
		fail(w, r, errNoRoute)
	default:
		fail(w, r, errJoining)
	}
}

// adminPage returns the route of admin.Handler that r asks for, or "". That handler does not know where it is
// mounted, so it would answer a mistyped probe such as /healthz/ with its page and status 200.
func adminPage(r *http.Request) string {
	switch name := path.Base(r.URL.Path); name {
	case "/", "status.json", "metrics", "livez", "readyz":
		if !strings.HasPrefix(r.URL.Path, "/v1/") {
			return name
		}
	}
	return ""
}
