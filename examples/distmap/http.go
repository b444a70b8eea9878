package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/admin"
)

// maxValue bounds the body of a PUT: below what CopyCat takes as one proposal.
const maxValue = 4 << 20

// api is the HTTP interface of one node.
type api struct {
	node    string
	cc      copycat.CopyCat
	current func(context.Context) (*Map, error) // waits while the map is being opened again
	timeout time.Duration                       // of a request that needs a majority
	log     *slog.Logger
}

func (a *api) handler() http.Handler {
	mux := http.NewServeMux()
	mux.HandleFunc("GET /keys", a.withMap(a.reading(a.all)))
	mux.HandleFunc("GET /keys/{key...}", a.withMap(a.reading(a.get)))
	mux.HandleFunc("PUT /keys/{key...}", a.withMap(a.put))
	mux.HandleFunc("DELETE /keys/{key...}", a.withMap(a.delete))
	mux.HandleFunc("GET /status", a.status)
	node := admin.Handler(a.cc)
	mux.Handle("/admin/", node)
	mux.HandleFunc("GET /readyz", a.ready(node))
	mux.HandleFunc("GET /admin/readyz", a.ready(node))
	return a.explainRedirects(mux)
}

// explainRedirects adds a body where the mux redirects to a cleaned path. An empty answer looks like success in curl.
func (a *api) explainRedirects(mux *http.ServeMux) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		mux.ServeHTTP(w, r)
		if strings.Contains(r.URL.Path, "/keys") && w.Header().Get("Location") != "" {
			a.write(w, []byte("nothing was read or changed: use /keys/KEY, and escape each / in the key as %2F and each . as %2E\n"))
		}
	}
}

// ready fails while this copy serves no reads, and otherwise leaves the answer to the node.
func (a *api) ready(node http.Handler) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		expired, cancel := context.WithCancel(r.Context())
		cancel() // a probe does not wait for a reopening
		m, err := a.current(expired)
		if err == nil {
			_, _, err = m.Get("")
		}
		if err != nil {
			a.refuse(w, err)
			return
		}
		node.ServeHTTP(w, r)
	}
}

type mapHandler func(*Map, http.ResponseWriter, *http.Request)

// reading makes a read linearizable if the request has ?consistent=true.
func (a *api) reading(read mapHandler) mapHandler {
	return func(m *Map, w http.ResponseWriter, r *http.Request) {
		query := r.URL.Query()
		consistent, err := strconv.ParseBool(query.Get("consistent"))
		if err != nil && query.Has("consistent") {
			http.Error(w, "consistent must be true or false", http.StatusBadRequest)
			return
		}
		if consistent {
			ctx, cancel := context.WithTimeout(r.Context(), a.timeout)
			defer cancel()
			if err := m.Sync(ctx); err != nil {
				a.refuse(w, fmt.Errorf("a consistent read needs a majority of the map's voters: %w", err))
				return
			}
		}
		read(m, w, r)
	}
}

// withMap gives a handler the copy that is current when the request arrives.
func (a *api) withMap(handle mapHandler) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		ctx, cancel := context.WithTimeout(r.Context(), a.timeout)
		defer cancel()
		m, err := a.current(ctx)
		if err != nil {
			http.Error(w, "nothing was read or changed: "+err.Error(), http.StatusServiceUnavailable)
			return
		}
		handle(m, w, r)
	}
}

func (a *api) all(m *Map, w http.ResponseWriter, _ *http.Request) {
	data, err := m.All()
	if err != nil {
		a.refuse(w, err)
		return
	}
	listed := make(map[string]string, len(data))
	for key, value := range data {
		listed[jsonText(key)] = jsonText(value)
	}
	a.writeJSON(w, listed)
}

// jsonText keeps distinct strings distinct in JSON, which would replace every invalid byte with U+FFFD.
// A string that is not UTF-8, or starts with U+FFFD, becomes U+FFFD and its percent-encoding.
func jsonText(s string) string {
	const mark = string(utf8.RuneError)
	if utf8.ValidString(s) && !strings.HasPrefix(s, mark) {
		return s
	}
	return mark + url.PathEscape(s)
}

// get answers from this node's copy: what was committed elsewhere a moment ago
// may not be in it yet.
func (a *api) get(m *Map, w http.ResponseWriter, r *http.Request) {
	value, ok, err := m.Get(r.PathValue("key"))
	switch {
	case err != nil:
		a.refuse(w, err)
	case !ok:
		http.Error(w, "no such key on this node", http.StatusNotFound)
	default:
		w.Header().Set("Content-Type", "text/plain; charset=utf-8")
		a.write(w, []byte(value))
	}
}

func (a *api) put(m *Map, w http.ResponseWriter, r *http.Request) {
	value, err := io.ReadAll(http.MaxBytesReader(w, r.Body, maxValue))
	if err != nil {
		var large *http.MaxBytesError
		code := http.StatusBadRequest
		if errors.As(err, &large) {
			code = http.StatusRequestEntityTooLarge
		}
		http.Error(w, "the change was not made: "+err.Error(), code)
		return
	}
	a.change(w, r, func(ctx context.Context) error {
		return m.Put(ctx, r.PathValue("key"), string(value))
	})
}

func (a *api) delete(m *Map, w http.ResponseWriter, r *http.Request) {
	a.change(w, r, func(ctx context.Context) error {
		return m.Delete(ctx, r.PathValue("key"))
	})
}

// change answers 200 only after the change has come back committed. A failure says which kind it was:
// a client must not take "unknown" for "no".
func (a *api) change(w http.ResponseWriter, r *http.Request, change func(context.Context) error) {
	ctx, cancel := context.WithTimeout(r.Context(), a.timeout)
	defer cancel()
	switch err := change(ctx); {
	case err == nil:
		w.WriteHeader(http.StatusOK)
	case errors.Is(err, copycat.ErrOutcomeUnknown), errors.Is(err, copycat.ErrNoResult): // the latter: a rebuild may have dropped it
		a.refuse(w, fmt.Errorf("the outcome is unknown: the change may have been made, or may be made yet (waited %s): %w", a.timeout, err))
	default:
		a.refuse(w, fmt.Errorf("the change was not made: %w", err))
	}
}

func (a *api) refuse(w http.ResponseWriter, err error) {
	http.Error(w, err.Error(), http.StatusServiceUnavailable)
}

// status is copycat.Status with texts in the place of IDs and errors.
type status struct {
	Node           string            `json:"node"` // as -node has it
	NodeID         string            `json:"node_id"`
	ClusterID      string            `json:"cluster_id"`
	Incarnation    uint64            `json:"incarnation"`
	CopyCatAddress string            `json:"copycat_address"`
	GossipAddress  string            `json:"gossip_address"`
	DataCenter     string            `json:"data_center"`
	Storage        string            `json:"storage"`
	Nodes          []nodeStatus      `json:"nodes"`
	Structures     []structureStatus `json:"structures"`
}

type nodeStatus struct {
	NodeID     string `json:"node_id"`
	DataCenter string `json:"data_center"`
	Alive      bool   `json:"alive"`
}

type structureStatus struct {
	ID          string   `json:"id"`
	Catalog     bool     `json:"catalog,omitempty"`
	Role        string   `json:"role"`
	Interactive bool     `json:"interactive"`
	Leader      string   `json:"leader"`
	Voters      []string `json:"voters"`
	Learners    []string `json:"learners"`
	Joint       bool     `json:"joint,omitempty"` // the voters are changing
	Commits     uint64   `json:"commits"`
	Snapshot    uint64   `json:"snapshot"`
	LastError   string   `json:"last_error,omitempty"`
}

func (a *api) status(w http.ResponseWriter, _ *http.Request) {
	from := a.cc.Status()
	s := status{
		Node: a.node, NodeID: from.NodeID, ClusterID: from.ClusterID, Incarnation: from.Incarnation,
		CopyCatAddress: from.CopyCatAddress, GossipAddress: from.GossipAddress, DataCenter: from.DataCenter, Storage: "ok",
		Nodes: []nodeStatus{}, Structures: []structureStatus{},
	}
	if from.Storage != nil {
		s.Storage = from.Storage.Error()
	}
	for _, n := range from.Nodes {
		s.Nodes = append(s.Nodes, nodeStatus{NodeID: n.NodeID, DataCenter: n.DataCenter, Alive: n.Alive})
	}
	for _, d := range from.Structures {
		one := structureStatus{
			ID: d.ID.String(), Catalog: d.Catalog, Role: d.Role, Interactive: d.Interactive, Leader: d.Leader,
			Voters: d.Voters, Learners: d.Learners, Joint: d.Joint, Commits: d.Commits, Snapshot: d.Snapshot,
		}
		if d.LastError != nil {
			one.LastError = d.LastError.Error()
		}
		s.Structures = append(s.Structures, one)
	}
	a.writeJSON(w, s)
}

func (a *api) writeJSON(w http.ResponseWriter, v any) {
	data, err := json.MarshalIndent(v, "", "  ")
	if err != nil {
		http.Error(w, err.Error(), http.StatusInternalServerError)
		return
	}
	w.Header().Set("Content-Type", "application/json")
	a.write(w, append(data, '\n'))
}

func (a *api) write(w io.Writer, data []byte) {
	if _, err := w.Write(data); err != nil {
		a.log.Debug("answer not written", "error", err)
	}
}
