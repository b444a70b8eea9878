package nodestatus

import (
	"context"
	"errors"
	"fmt"
	"hash/crc32"
	"io/fs"
	"log/slog"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"runtime"
	"sync/atomic"
	"time"
)

const (
	socketName  = "status.sock"
	addressName = "status.addr"
	// maxSocketPath is what fits into a socket's name on all systems.
	maxSocketPath = 100
	// writeTimeout is how long an answer may take beyond the time that its request allows.
	writeTimeout = 30 * time.Second
)

// Server answers on the socket of a data directory.
type Server struct {
	http   *http.Server
	routes atomic.Pointer[http.ServeMux]
	served chan struct{}
	extra  string   // DIR/status.addr, if it was written
	dir    *os.File // keeps the socket's short path valid; nil if it needs none
}

// Answers are the routes that a node serves. All may be called at the same time.
type Answers []Route

// Serve opens the socket of a data directory. The caller holds the directory's
// lock: what an earlier process left is removed. name makes the socket's name
// where it cannot be in the directory. log takes what net/http complains of.
func Serve(dir, name string, log *slog.Logger, answers Answers) (_ *Server, err error) {
	path, extra, opened, err := place(dir, name)
	if err != nil {
		return nil, err
	}
	defer func() {
		if err != nil && opened != nil {
			_ = opened.Close()
		}
	}()
	for _, old := range []string{path, filepath.Join(dir, addressName)} {
		if err := os.Remove(old); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return nil, fmt.Errorf("remove what an earlier process left: %w", err)
		}
	}
	l, err := net.Listen("unix", path)
	if err != nil {
		return nil, err
	}
	if err := os.Chmod(path, 0o600); err != nil {
		return nil, errors.Join(err, l.Close())
	}
	if extra != "" {
		if err := os.WriteFile(extra, []byte(path+"\n"), 0o600); err != nil {
			return nil, errors.Join(err, l.Close())
		}
	}
	s := ServeOn(l, log, answers)
	s.extra, s.dir = extra, opened
	return s, nil
}

// ServeOn answers on a listener, which the server closes.
func ServeOn(l net.Listener, log *slog.Logger, answers Answers) *Server {
	s := &Server{served: make(chan struct{})}
	s.SetAnswers(answers)
	s.http = &http.Server{
		Handler:           http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { s.routes.Load().ServeHTTP(w, r) }),
		ConnContext:       markRemoteCaller,
		ReadHeaderTimeout: 5 * time.Second, WriteTimeout: writeTimeout, MaxHeaderBytes: 1 << 14,
		ErrorLog: slog.NewLogLogger(log.With("socket", l.Addr().String()).Handler(), slog.LevelWarn),
	}
	s.http.SetKeepAlivesEnabled(false)
	go func() {
		defer close(s.served)
		_ = s.http.Serve(l) // ends with Close
	}()
	return s
}

// SetAnswers replaces the routes for all later requests.
func (s *Server) SetAnswers(answers Answers) {
	mux := http.NewServeMux()
	for _, r := range answers {
		mux.Handle(r.pattern, r.handler)
	}
	s.routes.Store(mux)
}

// place returns the path on which to listen. If that is not the plain path in the directory, it has to be
// written to the file extra, and it may depend on an open file.
func place(dir, name string) (path, extra string, opened *os.File, err error) {
	abs, err := filepath.Abs(dir)
	if err != nil {
		return "", "", nil, err
	}
	if path = filepath.Join(abs, socketName); len(path) <= maxSocketPath {
		return path, "", nil, nil
	}
	if path, opened = shortPath(abs); opened == nil {
		path = temporaryPath(abs, name)
	}
	return path, filepath.Join(abs, addressName), opened, nil
}

// temporaryPath names the socket of the directory abs in the temporary directory, or in /tmp if that path is too long too.
func temporaryPath(abs, name string) string {
	// A copy of the directory has the same name, and must not take the original's socket.
	file := fmt.Sprintf("copycat-%s-%08x.sock", name, crc32.ChecksumIEEE([]byte(abs)))
	if path := filepath.Join(os.TempDir(), file); len(path) <= maxSocketPath || runtime.GOOS == "windows" {
		return path
	}
	return filepath.Join("/tmp", file)
}

// Close ends the server, waits for what it is answering, and removes the socket.
func (s *Server) Close() error {
	ctx, cancel := context.WithTimeout(context.Background(), time.Second) // an answer takes milliseconds
	defer cancel()
	err := s.http.Shutdown(ctx)
	if err != nil {
		err = errors.Join(err, s.http.Close())
	}
	<-s.served
	if s.dir != nil {
		err = errors.Join(err, s.dir.Close())
	}
	if s.extra != "" {
		err = errors.Join(err, os.Remove(s.extra))
	}
	return err
}
