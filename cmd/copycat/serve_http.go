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

// httpAddress completes the value of -http. Other machines get access only if it names a host.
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

// adminServer serves admin.Handler while a node is attached. Before and after, the process is live
// but not ready.
type adminServer struct {
	url     string
	handler atomic.Pointer[http.Handler]
	server  *http.Server
	ended   chan struct{} // closed once err is set; nil without listen
	err     error
}

func (a *adminServer) listen(address string, log *slog.Logger) error {
	listener, err := net.Listen("tcp", address)
	if err != nil {
		return err
	}
	a.url, a.ended = "http://"+listener.Addr().String(), make(chan struct{})
	a.server = &http.Server{
		Handler: a, ReadTimeout: 10 * time.Second, WriteTimeout: time.Minute, IdleTimeout: 2 * time.Minute,
		ErrorLog: slog.NewLogLogger(log.Handler(), slog.LevelWarn),
	}
	go func() {
		defer close(a.ended)
		if err := a.server.Serve(listener); !errors.Is(err, http.ErrServerClosed) {
			a.err = fmt.Errorf("-http: %w", err)
		}
	}()
	return nil
}

func (a *adminServer) attach(cc copycat.CopyCat) error {
	h, err := withProcessMetrics(admin.Handler(cc))
	if err != nil {
		return fmt.Errorf("process metrics: %w", err)
	}
	a.handler.Store(&h)
	return nil
}

func (a *adminServer) detach() { a.handler.Store(nil) }

func (a *adminServer) ServeHTTP(w http.ResponseWriter, r *http.Request) {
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

func (a *adminServer) close() error {
	ctx, cancel := context.WithTimeout(context.Background(), time.Second)
	defer cancel()
	err := a.server.Shutdown(ctx)
	if err != nil {
		err = a.server.Close()
	}
	<-a.ended
	return errors.Join(err, a.err)
}
