package main

import (
	"context"
	"errors"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/copycat-replication/copycat"
	rig "github.com/copycat-replication/copycat/internal/testing/modelrig"
	"github.com/copycat-replication/copycat/internal/testing/virtual"
)

// exchange is a request, with the status and a part of the body that it must get.
type exchange struct {
	method, path, body string
	code               int
	text               string
}

func serveMap(t *testing.T, cc copycat.CopyCat) *api {
	m := open(t, cc)
	return &api{node: "a", cc: cc, timeout: 10 * time.Second, log: m.log, current: func(context.Context) (*Map, error) { return m, nil }}
}

// expect returns the header of the last answer.
func (a *api) expect(t *testing.T, exchanges []exchange) (last http.Header) {
	t.Helper()
	for _, e := range exchanges {
		w := httptest.NewRecorder()
		a.handler().ServeHTTP(w, httptest.NewRequest(e.method, e.path, strings.NewReader(e.body)))
		if w.Code != e.code || !strings.Contains(w.Body.String(), e.text) {
			t.Errorf("%s %s: %d %q, want %d %q", e.method, e.path, w.Code, w.Body, e.code, e.text)
		}
		last = w.Header()
	}
	return last
}

// troubled is a node whose status has errors.
type troubled struct{ copycat.CopyCat }

func (troubled) Status() copycat.Status {
	return copycat.Status{NodeID: "N", Storage: errors.New("full"), Structures: []copycat.StructureStatus{{Role: "leader", LastError: errors.New("odd")}}}
}

func TestHTTP(t *testing.T) {
	simulate(t, 1, func(t *testing.T, c *virtual.Cluster) {
		a := serveMap(t, troubled{c.Node(0)})
		redirect := a.expect(t, []exchange{
			{"GET", "/keys?consistent=true", "", 200, "{}"},
			{"GET", "/keys/k", "", 404, "no such key"},
			{"GET", "/admin/livez", "", 200, "ok"},
			{"PUT", "/keys/k", "value", 200, ""},
			{"GET", "/keys/k", "", 200, "value"},
			{"PUT", "/keys/a%2Fb", "", 200, ""},
			{"GET", "/keys", "", 200, `"a/b": ""`},
			{"GET", "/keys/a/b", "", 200, ""},
			{"PUT", "/keys/%FF", "1", 200, ""},
			{"PUT", "/keys/%FE", "\xfd", 200, ""},
			{"PUT", "/keys/%25FF", "3", 200, ""},
			{"PUT", "/keys/%EF%BF%BD%25FF", "4", 200, ""},
			{"GET", "/keys/%FE", "", 200, "\xfd"},
			{"GET", "/keys", "", 200, "\"\ufffd%FF\": \"1\""},
			{"GET", "/keys", "", 200, "\"\ufffd%FE\": \"\ufffd%FD\""},
			{"GET", "/keys", "", 200, `"%FF": "3"`},
			{"GET", "/keys", "", 200, "\"\ufffd%EF%BF%BD%25FF\": \"4\""},
			{"PUT", "/keys/k", strings.Repeat("x", maxValue+1), 413, "not made"},
			{"DELETE", "/keys/k", "", 200, ""},
			{"GET", "/keys/k", "", 404, ""},
			{"GET", "/status", "", 200, `"storage": "full"`},
			{"POST", "/keys/k", "", 405, ""},
			{"GET", "/keys/k?consistent=please", "", 400, "true or false"},
			{"PUT", "/keys/http:%2F%2Fx", "", 200, ""},
			{"PUT", "/keys/%2E%2E", "", 200, ""},
			{"GET", "/keys", "", 200, `"http://x": ""`},
			{"GET", "/keys", "", 200, `"..": ""`},
			{"PUT", "/keys/http://x", "v", 307, "%2F"},
			{"DELETE", "/keys/a/../b", "", 307, "%2E"},
			{"PUT", "/keys/a//b", "v", 307, "%2F"},
		})
		rig.Equal(t, redirect.Get("Location"), "/keys/a/b")
		c.Stop(0)
		a.expect(t, []exchange{{"PUT", "/keys/k", "late", 503, "not made"}})
	})
}

func TestConsistentReadsAndReadiness(t *testing.T) {
	simulate(t, 3, func(t *testing.T, c *virtual.Cluster) {
		a, b := serveMap(t, c.Node(0)), serveMap(t, c.Node(1))
		a.expect(t, []exchange{{"PUT", "/keys/k", "old", 200, ""}})
		b.expect(t, []exchange{{"GET", "/keys/k?consistent=true", "", 200, "old"}})
		time.Sleep(10 * time.Second)

		c.Isolate(1)
		fresh := serveMap(t, c.Node(1))
		fresh.expect(t, []exchange{
			{"GET", "/readyz", "", 503, "being filled"},
			{"GET", "/admin/readyz", "", 503, "being filled"},
			{"GET", "/keys/k", "", 503, "being filled"},
		})
		a.expect(t, []exchange{{"PUT", "/keys/k", "new", 200, ""}})
		b.expect(t, []exchange{
			{"GET", "/keys/k", "", 200, "old"},
			{"GET", "/keys/k?consistent=true", "", 503, "majority"},
			{"PUT", "/keys/lost", "value", 503, "outcome is unknown"},
		})

		c.Heal()
		time.Sleep(30 * time.Second)
		fresh.expect(t, []exchange{
			{"GET", "/readyz", "", 200, "ok"},
			{"GET", "/admin/readyz", "", 200, "ok"},
			{"GET", "/keys/k", "", 200, "new"},
		})
	})
}
