package api

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/admin"
	"github.com/copycat-replication/copycat/structures/sharded"
)

// KeysPath precedes a key in a URL.
const KeysPath = "/v1/keys/"

const watchPath = "/v1/watch"

// Limits bound each request.
type Limits struct {
	KeyChars   int
	ValueBytes int
	Timeout    time.Duration // for the store's answer
}

// Server serves the store below /v1/ and the node's admin pages everywhere else.
type Server struct {
	cc     copycat.CopyCat
	limits Limits
	admin  http.Handler

	stores *copycat.Keeper[*sharded.Store[[]byte]] // set before opened closes
	opened chan struct{}

	running context.Context
	stop    context.CancelCauseFunc
}

// NewServer returns a server whose requests for the store wait for Run. Its watches end with ctx.
func NewServer(ctx context.Context, cc copycat.CopyCat, limits Limits) *Server {
	s := &Server{cc: cc, limits: limits, admin: admin.Handler(cc), opened: make(chan struct{})}
	s.running, s.stop = context.WithCancelCause(ctx)
	return s
}

// Run serves the store until NewServer's context ends or the server leaves, and returns the cause. Call it once.
func (s *Server) Run(stores *copycat.Keeper[*sharded.Store[[]byte]]) error {
	s.stores = stores
	close(s.opened)
	<-s.running.Done()
	return context.Cause(s.running)
}

// call is the server with the handle that was current when a request arrived.
type call struct {
	*Server
	store *sharded.Store[[]byte]
}

type route struct {
	serve      func(call, context.Context, http.ResponseWriter, *http.Request) error
	parameters []string
}

// routes replaces http.ServeMux, which would redirect keys that contain "//" or "..".
var routes = map[string]map[string]route{
	KeysPath: {
		"GET":    {call.get, []string{"consistency"}},
		"HEAD":   {call.get, []string{"consistency"}},
		"PUT":    {call.put, []string{"consistency", "ttl"}},
		"DELETE": {call.delete, []string{"consistency"}},
	},
	"/v1/keys":   {"GET": {call.list, []string{"prefix", "limit", "cursor", "consistency"}}},
	watchPath:    {"GET": {call.watch, []string{"prefix", "cursor"}}},
	"/v1/batch":  {"POST": {call.batch, nil}},
	"/v1/shards": {"GET": {call.status, nil}, "PUT": {call.grow, []string{"count"}}},
	"/v1/health": {"GET": {call.health, nil}},
	"/v1/leave":  {"POST": {call.leave, nil}},
}

func (s *Server) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	switch page := adminPage(r); {
	case page == "":
		if err := s.dispatch(w, r); err != nil {
			fail(w, r, err)
		}
	case page == "readyz" && !s.isOpen():
		fail(w, r, errStarting)
	default:
		s.admin.ServeHTTP(w, r)
	}
}

var errStarting = errors.New("the server is starting and waits for the shard map")

func (s *Server) isOpen() bool {
	select {
	case <-s.opened:
		return true
	default:
		return false
	}
}

func (s *Server) dispatch(w http.ResponseWriter, r *http.Request) (err error) {
	methods := routes[r.URL.Path]
	if key, ok := strings.CutPrefix(r.URL.Path, KeysPath); ok {
		if err := s.limits.checkKey(key); err != nil {
			return err
		}
		methods = routes[KeysPath]
	}
	if methods == nil {
		return errNoRoute
	}
	route, ok := methods[r.Method]
	if !ok {
		allowed := strings.Join(slices.Sorted(maps.Keys(methods)), ", ")
		w.Header().Set("Allow", allowed)
		return refuse(http.StatusMethodNotAllowed, "the method must be one of "+allowed)
	}
	// ParseForm would consume a body that has curl's default Content-Type.
	if r.Form, err = url.ParseQuery(r.URL.RawQuery); err != nil {
		return invalid("query: " + err.Error())
	}
	for name, values := range r.Form {
		if !slices.Contains(route.parameters, name) || len(values) > 1 {
			return invalid(fmt.Sprintf("parameter %q is unknown or repeated; this request takes %v", name, route.parameters))
		}
	}
	ctx, cancel := context.WithTimeout(r.Context(), s.limits.Timeout)
	defer cancel()
	select {
	case <-s.opened:
	case <-ctx.Done():
		return errStarting
	}
	store, err := s.stores.Get(ctx)
	if err != nil {
		return err
	}
	return route.serve(call{s, store}, ctx, w, r)
}

// encode writes m as one line.
func encode[M Message](w io.Writer, m M) error {
	e := json.NewEncoder(w)
	e.SetEscapeHTML(false)
	return e.Encode(m)
}

func reply[M Message](w http.ResponseWriter, status int, m M) {
	w.Header().Set("Content-Type", "application/json")
	w.Header().Set("X-Content-Type-Options", "nosniff")
	w.Header().Set("Cache-Control", cmp.Or(w.Header().Get("Cache-Control"), "no-store"))
	w.WriteHeader(status)
	_ = encode(w, m) // fails only if the client is gone
}

func fail(w http.ResponseWriter, r *http.Request, err error) {
	e := errorOf(err)
	w.Header().Set("Cache-Control", "no-store")
	if e.Status == http.StatusServiceUnavailable && isEventSource(r) {
		postponeWatch(w, r, e)
		return
	}
	if e.Status == http.StatusRequestEntityTooLarge {
		w.Header().Set("Connection", "close") // or net/http would read the body before it answers
	}
	reply(w, e.Status, e)
}
