package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"time"
	"unicode/utf8"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/admin"
	"github.com/copycat-replication/copycat/archive"
)

// service keeps the store open through promotions, recoveries and undos.
type service struct{ stores *copycat.Keeper[*store] }

// creationWait is how long a node without -create waits for another node to create the store.
const creationWait = time.Minute

func newService(ctx context.Context, cc copycat.CopyCat, create bool) (*service, error) {
	if create {
		return openService(ctx, cc)
	}
	cc, err := copycat.Existing(cc) // in the wrong cluster, fail instead of serving an empty store
	if err != nil {
		return nil, err
	}
	for began := time.Now(); ; {
		s, err := openService(ctx, cc)
		if !errors.Is(err, copycat.ErrUnknownStructure) {
			return s, err
		}
		if time.Since(began) > creationWait {
			return nil, fmt.Errorf("check -peers, or start one node with -create: %w", err)
		}
		slog.Info("waiting for the node with -create")
		select {
		case <-time.After(time.Second):
		case <-ctx.Done():
			return nil, context.Cause(ctx)
		}
	}
}

func openService(ctx context.Context, cc copycat.CopyCat) (*service, error) {
	stores, err := copycat.KeepOpen(ctx, cc, func(ctx context.Context, cc copycat.CopyCat) (*store, error) {
		s, err := open(ctx, cc) // a new, empty store at each call
		if err != nil {
			return nil, err
		}
		go func() {
			for err := range s.sub.Errors() {
				slog.Warn("subscription", "error", err)
			}
		}()
		return s, copycat.RecordName(cc, "tutorial")
	})
	if err != nil {
		return nil, err
	}
	s := &service{stores}
	if err := s.awaitState(ctx); err != nil {
		return nil, errors.Join(fmt.Errorf("load the store: %w", err), stores.Close(ctx))
	}
	return s, nil
}

// awaitState returns once this node has loaded the store and applied its log.
func (s *service) awaitState(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	first, err := s.stores.Get(ctx)
	if err != nil {
		return err
	}
	return first.sub.ReadBarrier(ctx)
}

func (s *service) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	ctx, cancel := context.WithTimeout(copycat.RequireQuorum(r.Context()), 10*time.Second)
	defer cancel()
	w.Header().Set("Content-Type", "text/plain; charset=utf-8")
	current, err := s.stores.Get(ctx) // for each request: never keep the result
	if err == nil {
		err = answer(ctx, current, w, r)
	}
	if err != nil {
		http.Error(w, err.Error(), http.StatusServiceUnavailable)
	}
}

func answer(ctx context.Context, s *store, w http.ResponseWriter, r *http.Request) error {
	key := r.PathValue("key")
	if r.Method == http.MethodPut {
		value, err := io.ReadAll(http.MaxBytesReader(w, r.Body, 1<<20))
		if err != nil || !utf8.ValidString(key) {
			http.Error(w, "expected a UTF-8 key and a value of at most 1 MiB", http.StatusBadRequest)
			return nil
		}
		version, err := s.write(ctx, change{Op: "put", Key: key, Value: value})
		if err == nil {
			_, err = fmt.Fprint(w, version)
		}
		return err
	}
	value, found, err := s.get(ctx, key)
	if err != nil {
		return err
	}
	if !found {
		w.WriteHeader(http.StatusNotFound)
	}
	_, err = io.WriteString(w, value)
	return err
}

func (s *service) routes(cc copycat.CopyCat) http.Handler {
	mux := http.NewServeMux()
	mux.Handle("GET /keys/{key}", s)
	mux.Handle("PUT /keys/{key}", s)
	mux.Handle("/admin/", admin.Handler(cc))
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		mux.ServeHTTP(w, r)
		if r.Method == http.MethodPut && w.Header().Get("Location") != "" { // an empty redirect looks like success in curl
			_, _ = io.WriteString(w, "nothing was stored: escape each / in the key as %2F and each . as %2E\n")
		}
	})
}

// serve runs a node and its HTTP server until ctx ends.
func serve(ctx context.Context, args []string) error {
	flags, config := flag.NewFlagSet("tutorial", flag.ContinueOnError), copycat.DefaultConfig()
	config.Logger = slog.Default()
	address := flags.String("http", "127.0.0.1:8080", "listen on this `address`")
	create := flags.Bool("create", false, "create the store if the cluster has none")
	startArchive := archive.RegisterFlags(flags, nil) // or s3.Open, to accept s3:// too
	if err := config.ParseFlags(flags, args); err != nil {
		return err
	}
	if flags.NArg() > 0 { // as in "-create true", after which Go ignores all flags
		return fmt.Errorf("unexpected argument %q", flags.Arg(0))
	}
	cc, err := copycat.NewCopyCatContext(ctx, config)
	if err != nil {
		return err
	}
	defer cc.Shutdown()
	if err := startArchive(cc); err != nil {
		return err
	}
	s, err := newService(ctx, cc, *create)
	if err != nil {
		return err
	}
	web := &http.Server{Addr: *address, Handler: s.routes(cc), ReadTimeout: 30 * time.Second}
	failed := make(chan error, 1)
	go func() { failed <- web.ListenAndServe() }()
	select {
	case err = <-failed:
	case <-ctx.Done():
	}
	grace, cancel := context.WithTimeout(context.Background(), 15*time.Second)
	defer cancel()
	return errors.Join(err, web.Shutdown(grace), s.stores.Close(grace))
}
