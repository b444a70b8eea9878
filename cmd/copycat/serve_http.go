package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/admin"
)

// httpAddress completes the value of -http or -probes. Other machines get access only if it names a host.
func httpAddress(text string) (string, error) {
	address := strings.TrimSuffix(strings.TrimPrefix(strings.TrimSpace(text), "http://"), "/")
	if address == "" {
		return "", nil
	}
	if !strings.Contains(address, ":") {
		address = ":" + address
	}
	host, port, err := net.SplitHostPort(address)
	if _, portErr := strconv.ParseUint(port, 10, 16); err != nil || portErr != nil {
		return "", fmt.Errorf("%q is neither a port nor host:port", text)
	}
	return net.JoinHostPort(cmp.Or(host, "127.0.0.1"), port), nil
}

// adminHandler serves admin.Handler while a node is attached. Before and after, the process is live
// but not ready.
type adminHandler struct {
	handler atomic.Pointer[http.Handler]
}

func (a *adminHandler) attach(cc copycat.CopyCat) error {
	h, err := withProcessMetrics(admin.Handler(cc))
	if err != nil {
		return fmt.Errorf("process metrics: %w", err)
	}
	a.handler.Store(&h)
	return nil
}

func (a *adminHandler) detach() { a.handler.Store(nil) }

func (a *adminHandler) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if h := a.handler.Load(); h != nil {
		if len(r.URL.Path) > 1 { // the handler would take a mistyped probe such as /healthz/ for the page's prefix
			r = r.Clone(r.Context())
			r.URL.Path = "/" + strings.Trim(r.URL.Path, "/")
		}
		(*h).ServeHTTP(w, r)
	} else if r.URL.Path != "/livez" {
		http.Error(w, "the node is starting or has stopped", http.StatusServiceUnavailable)
	}
}

// onlyProbes hides all routes of an adminHandler that show the cluster's layout.
func onlyProbes(h http.Handler) http.Handler {
	mux := http.NewServeMux()
	mux.Handle("/livez", h)
	mux.Handle("/readyz", h)
	return mux
}

// httpServer serves one flag's address. Its zero value serves nothing, and never ends.
type httpServer struct {
	url    string
	server *http.Server
	ended  chan struct{} // closed once err is set
	err    error
}

// listenHTTP serves h at the address, unless that is empty. Its errors begin with the flag's name.
func listenHTTP(flagName, address string, h http.Handler, log *slog.Logger) (*httpServer, error) {
	if address == "" {
		return new(httpServer), nil
	}
	listener, err := net.Listen("tcp", address)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", flagName, err)
	}
	s := &httpServer{url: "http://" + listener.Addr().String(), ended: make(chan struct{})}
	s.server = &http.Server{
		Handler: h, ReadTimeout: 10 * time.Second, WriteTimeout: time.Minute, IdleTimeout: 2 * time.Minute,
		ErrorLog: slog.NewLogLogger(log.Handler(), slog.LevelWarn),
	}
	go func() {
		defer close(s.ended)
		if err := s.server.Serve(listener); !errors.Is(err, http.ErrServerClosed) {
			s.err = fmt.Errorf("%s: %w", flagName, err)
		}
	}()
	return s, nil
}

func (s *httpServer) close() error {
	if s.server == nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(context.Background(), time.Second)
	defer cancel()
	err := s.server.Shutdown(ctx)
	if err != nil {
		err = s.server.Close()
	}
	<-s.ended
	return errors.Join(err, s.err)
}
