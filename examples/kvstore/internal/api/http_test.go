package api_test

import (
	"fmt"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/copycat-replication/copycat/copycattest"
	"github.com/copycat-replication/copycat/examples/kvstore/internal/api"
)

// TestPreconditions follows RFC 9110, section 13. Each case starts with a key whose ETag replaces TAG, and
// whose previous ETag replaces OLD.
func TestPreconditions(t *testing.T) {
	web := startServers(t, 1)[0]
	for i, c := range []struct {
		header              string
		get, write, missing int // missing: a write to a key that does not exist
	}{
		{`If-Match: TAG`, 200, 200, 412},
		{`If-Match: BARE`, 200, 200, 412},
		{`If-Match: *`, 200, 200, 412},
		{`If-Match: "0"`, 412, 412, 412},
		{`If-Match: 0`, 412, 412, 412},
		{`If-Match: "0BARE"`, 412, 412, 412},
		{`If-Match: W/TAG`, 412, 412, 412},
		{`If-Match: "other"`, 412, 412, 412},
		{`If-Match: "999999", OLD,, "a,b" ,TAG`, 200, 200, 412},
		{"If-Match: OLD\nIf-Match: TAG", 200, 200, 412},
		{`If-Match: OLD, "0", "999999"`, 412, 412, 412},
		{`If-Match: TAG TAG`, 400, 400, 400},
		{`If-Match: *, TAG`, 400, 400, 400},
		{`If-Match: ` + strings.Repeat("TAG,", 33), 400, 400, 400},
		{`If-None-Match: *`, 304, 412, 200},
		{`If-None-Match: TAG`, 304, 412, 200},
		{`If-None-Match: W/TAG`, 304, 412, 200},
		{`If-None-Match: OLD, W/TAG`, 304, 412, 200},
		{`If-None-Match: W/OLD, "0", "other"`, 200, 200, 200},
		{"If-Match: TAG\nIf-None-Match: OLD", 200, 200, 412},
		{"If-Match: *\nIf-None-Match: OLD", 200, 200, 412},
		{"If-Match: TAG\nIf-None-Match: W/TAG", 304, 412, 412},
		{"If-Match: *\nIf-None-Match: *", 304, 412, 412},
	} {
		for _, method := range []string{"PUT", "DELETE"} {
			key := fmt.Sprintf(" /v1/keys/%s%d", method, i)
			_, old := exchange{"PUT" + key, "", "1", 200, ""}.check(t, web)
			_, now := exchange{"PUT" + key, "", "2", 200, ""}.check(t, web)
			header := strings.NewReplacer("TAG", now.Get("ETag"), "OLD", old.Get("ETag"), "BARE", strings.Trim(now.Get("ETag"), `"`)).Replace(c.header)
			exchange{"GET" + key, header, "", c.get, ""}.check(t, web)
			exchange{method + key + "missing", header, "3", c.missing, ""}.check(t, web)
			if (exchange{method + key, header, "3", c.write, ""}).check(t, web); c.write != 200 {
				exchange{"GET" + key, "", "", 200, `"value":2`}.check(t, web)
			}
		}
	}
}

func TestRetryWithAListOfETagsAppliesOnce(t *testing.T) {
	web := startServers(t, 1)[0]
	for _, method := range []string{"PUT", "DELETE"} {
		exchange{"PUT /v1/keys/k", "", "1", 200, ""}.check(t, web)
		_, header := exchange{"PUT /v1/keys/k", "", "1", 200, ""}.check(t, web)
		e := exchange{method + " /v1/keys/k", fmt.Sprintf("Idempotency-Key: %s\nIf-Match: \"999999\", \"1\", %s", method, header.Get("ETag")), "2", 200, ""}
		first, _ := e.check(t, web)
		if again, header := e.check(t, web); string(again) != string(first) || header.Get("Idempotent-Replayed") == "" {
			t.Errorf("%s answered %s, then %s", method, first, again)
		}
	}
}

func TestCachesRevalidateKeysAndStoreNothingElse(t *testing.T) {
	web := startServers(t, 1)[0]
	for e, want := range map[exchange]string{
		{"PUT /v1/keys/other", "", "1", 200, ""}:             "no-store",
		{"GET /v1/keys/k", "", "", 200, ""}:                  "no-cache",
		{"GET /v1/keys/k", "If-None-Match: *", "", 304, ""}:  "no-cache",
		{"GET /v1/keys/k", `If-Match: "other"`, "", 412, ""}: "no-store",
		{"GET /v1/keys/missing", "", "", 404, ""}:            "no-store",
		{"GET /v1/keys", "", "", 200, ""}:                    "no-store",
		{"GET /v1/shards", "", "", 200, ""}:                  "no-store",
	} {
		exchange{"PUT /v1/keys/k", "", "1", 200, ""}.check(t, web)
		if _, header := e.check(t, web); header.Get("Cache-Control") != want {
			t.Errorf("%v: Cache-Control is %q, want %q", e, header.Get("Cache-Control"), want)
		}
	}
}

// startUnopened starts a server whose store never opens.
func startUnopened(t *testing.T) *httptest.Server {
	t.Parallel()
	cc := copycattest.StartCluster(t, 1).Nodes[0]
	web := httptest.NewServer(api.NewServer(t.Context(), cc, api.Limits{Timeout: time.Millisecond}))
	t.Cleanup(web.Close)
	return web
}

// An EventSource reconnects only after a response with status 200 and its own media type.
func TestEventSourceOutlastsAnUnavailableStore(t *testing.T) {
	web := startUnopened(t)
	const accept = "Accept: text/event-stream"
	_, header := exchange{"GET /v1/watch", accept + "\nLast-Event-ID: abcd", "", 200, "id: abcd\nevent: error\ndata: {\"status\":503"}.check(t, web)
	if got := header.Get("Content-Type"); got != "text/event-stream" {
		t.Errorf("Content-Type is %q", got)
	}
	exchange{"GET /v1/watch", "", "", 503, "starting"}.check(t, web)
	exchange{"GET /v1/keys", accept, "", 503, "starting"}.check(t, web)
	exchange{"GET /v1/watch?typo=1", accept, "", 400, "typo"}.check(t, web)
}

func TestMistypedProbesFail(t *testing.T) {
	web := startUnopened(t)
	for path, status := range map[string]int{"/healthz/": 404, "/healthz": 404, "/v1": 404, "/readyz/": 503, "/livez/": 200, "/": 200} {
		for _, accept := range []string{"", "Accept: text/html"} {
			exchange{"GET " + path, accept, "", status, ""}.check(t, web)
		}
	}
}
