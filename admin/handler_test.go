package admin

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/copycattest"
)

// patience bounds every wait. It is reached only by a failing test.
const patience = time.Minute

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// eventually reports whether the condition came to hold.
func eventually(condition func() bool) bool {
	for deadline, tick := time.Now().Add(patience), time.Tick(50*time.Millisecond); time.Now().Before(deadline); <-tick {
		if condition() {
			return true
		}
	}
	return false
}

func request(h http.Handler, method, path, accept string) *httptest.ResponseRecorder {
	w, r := httptest.NewRecorder(), httptest.NewRequest(method, path, nil)
	r.Header.Set("Accept", accept)
	h.ServeHTTP(w, r)
	return w
}

func TestRoutes(t *testing.T) {
	t.Parallel()
	cc := copycattest.StartCluster(t, 1).Nodes[0]
	check := func(w *httptest.ResponseRecorder, code int, text string) {
		t.Helper()
		if w.Code != code || !strings.Contains(w.Body.String(), text) || !strings.HasPrefix(w.Header().Get("Content-Security-Policy"), "default-src 'none'") {
			t.Errorf("got %d %.100q %v, want %d %q", w.Code, w.Body, w.Header(), code, text)
		}
	}
	h := Handler(cc)
	for prefix, mounted := range map[string]http.Handler{"": h, "/a/b": h, "/metrics": h, "/c": http.StripPrefix("/c", h), "/d": http.StripPrefix("/d/", h)} {
		check(request(mounted, "GET", prefix+"/", "text/html"), 200, "<title>CopyCat")
		check(request(mounted, "GET", prefix+"/metrics", ""), 200, "copycat_critical_conditions 0")
		check(request(mounted, "GET", prefix+"/livez", ""), 200, "ok\n")
		check(request(mounted, "GET", prefix+"/readyz/", ""), 200, "ok\n")
		check(request(mounted, "GET", prefix+"/status.json", ""), 200, cc.Status().ClusterID)
		check(request(mounted, "GET", prefix+"/healthz", "*/*"), 404, "/readyz")
		check(request(mounted, "POST", prefix+"/", ""), 405, "read-only")
	}
	check(request(h, "GET", "/admin", "text/html"), 200, "<title>CopyCat")
	for query, text := range map[string]string{"limit=1001": "limit", "offset=-1": "offset", "problems=x": "problems", "q=%zz": "escape"} {
		check(request(h, "GET", "/status.json?"+query, ""), 400, text)
	}
	check(request(Handler(struct{ copycat.CopyCat }{cc}), "GET", "/status.json", ""), 501, "NewCopyCat")
	check(request(Handler(nil), "GET", "/livez", ""), 500, "no node")

	cc.Shutdown()
	check(request(h, "GET", "/livez", ""), 503, "shut_down")
	check(request(h, "GET", "/readyz", ""), 503, "shut_down")
	check(request(Handler(cc), "GET", "/status.json", ""), 503, copycat.ErrClosed.Error())
}

func TestProbeVerdicts(t *testing.T) {
	t.Parallel()
	critical := func(kind copycat.ConditionKind, structure copycat.ID) []copycat.Condition {
		return []copycat.Condition{{Kind: kind, Severity: copycat.SeverityCritical, Structure: structure}}
	}
	for _, c := range []struct {
		status      copycat.Status
		live, ready string
	}{
		{copycat.Status{Storage: copycat.ErrStorageFailed}, "storage_failed", "storage_failed"},
		{copycat.Status{Storage: copycat.ErrDiskFull, Conditions: critical(copycat.ConditionDiskFull, copycat.ID{})}, "", "disk_full"},
		{copycat.Status{Leaving: true}, "", "leaving"},
		{copycat.Status{Structures: []copycat.StructureStatus{{}, {}}}, "", "no_leader"},
		{copycat.Status{Structures: []copycat.StructureStatus{{}, {Leader: "a"}}, Conditions: critical(copycat.ConditionNoQuorum, copycat.ID{1})}, "", ""},
		{copycat.Status{Conditions: critical(copycat.ConditionVoterDown, copycat.ID{})}, "", ""},
		{copycat.Status{Conditions: critical(copycat.ConditionAddressUnreachable, copycat.ID{})}, "", ""},
	} {
		if live, ready := strings.Join(notLive(c.status), " "), strings.Join(notReady(c.status), " "); live != c.live || ready != c.ready {
			t.Errorf("%+v: livez %q, readyz %q", c, live, ready)
		}
	}
}
