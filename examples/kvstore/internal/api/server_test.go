package api_test

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/copycattest"
	"github.com/copycat-replication/copycat/examples/kvstore/internal/api"
	"github.com/copycat-replication/copycat/examples/kvstore/internal/kvclient"
	"github.com/copycat-replication/copycat/structures/sharded"
)

const bom = "\ufeff"

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// startServers starts real nodes that share a store of two shards.
func startServers(t *testing.T, n int) (webs []*httptest.Server) {
	t.Parallel()
	for _, cc := range copycattest.StartCluster(t, n).Nodes {
		store, err := copycat.KeepOpen(t.Context(), cc, func(ctx context.Context, cc copycat.CopyCat) (*sharded.Store[[]byte], error) {
			return sharded.Open[[]byte](ctx, cc, "test", sharded.WithShards(2))
		})
		must(t, err)
		server := api.NewServer(t.Context(), cc, api.Limits{KeyChars: 128, ValueBytes: 16 << 10, Timeout: time.Minute})
		go func() { _ = server.Run(store) }()
		web := httptest.NewServer(server)
		t.Cleanup(web.Close)
		webs = append(webs, web)
	}
	return webs
}

// exchange is a request such as "GET /path", and part of the response's body.
type exchange struct {
	request, header, body string
	status                int
	want                  string
}

func (e exchange) check(t *testing.T, web *httptest.Server) (body []byte, header http.Header) {
	t.Helper()
	method, path, _ := strings.Cut(e.request, " ")
	request, err := http.NewRequest(method, web.URL+path, strings.NewReader(e.body))
	must(t, err)
	request.Header.Set("Content-Type", "application/x-www-form-urlencoded") // as curl -d does
	for line := range strings.SplitSeq(e.header, "\n") {
		if name, value, ok := strings.Cut(line, ": "); ok {
			request.Header.Add(name, value)
		}
	}
	request.Host = request.Header.Get("Host")
	response, err := web.Client().Do(request)
	must(t, err)
	body, err = io.ReadAll(response.Body)
	must(t, errors.Join(err, response.Body.Close()))
	if response.StatusCode != e.status || !strings.Contains(string(body), e.want) || e.status >= 400 && !json.Valid(body) {
		t.Errorf("%s %s %.80q: got %d %.300s, want %d %s", e.request, e.header, e.body, response.StatusCode, body, e.status, e.want)
	}
	return body, response.Header
}

func TestRequests(t *testing.T) {
	web := startServers(t, 1)[0]
	text := func(size int) string { return `"` + strings.Repeat("x", size-2) + `"` }
	batch := func(op string) string { return `{"ops":[{"op":"put","key":"{t}a","value":null},` + op + `]}` }
	for _, e := range []exchange{
		{"PUT /v1/keys/", "", "1", 400, "key is empty"},
		{"PUT /v1/keys/%ff", "", "1", 400, "UTF-8"},
		{"PUT /v1/keys/" + strings.Repeat("🐈", 129), "", "1", 400, "129 characters"},
		{"PUT /v1/keys/k", "", "", 400, "body is empty"},
		{"PUT /v1/keys/k", "", "1 2", 400, "invalid JSON"},
		{"PUT /v1/keys/k", "", "\"\xe9\"", 400, "not valid UTF-8"},
		{"PUT /v1/keys/k", "", "\xff\xfe1\x00", 400, "UTF-16"},
		{"PUT /v1/keys/k", "", "\x001", 400, "UTF-16"},
		{"PUT /v1/keys/k", "", text(16<<10 + 1), 413, "16384 bytes"},
		{"PUT /v1/keys/k?ttl=2", "", "1", 400, "ttl"},
		{"PUT /v1/keys/k?ttl=-1s", "", "1", 400, "ttl"},
		{"PUT /v1/keys/k?ttl=", "", "1", 400, "ttl"},
		{"PUT /v1/keys/k?tll=1s", "", "1", 400, "tll"},
		{"PUT /v1/keys/k?ttl=%", "", "1", 400, "query"},
		{"PUT /v1/keys/k", "If-Match: ", "1", 400, "If-Match"},
		{"PUT /v1/keys/k", "If-Match: *", "1", 412, "conflict"},
		{"POST /v1/keys/k", "", "1", 405, "PUT"},
		{"GET /v1/keys/k?consistency=some", "", "", 400, "consistency"},
		{"GET /v1/keys?limit=0", "", "", 400, "limit"},
		{"GET /v1/keys?cursor=abcd", "", "", 400, "cursor"},
		{"GET /v1/watch", "Last-Event-ID: abcd", "", 400, "cursor"},
		{"PUT /v1/shards?count=1000", "", "", 400, "count"},
		{"POST /v1/leave", "", "", 409, "other node"},
		{"POST /v1/batch", "", "[]", 400, "has the form"},
		{"POST /v1/batch", "", batch(`{"op":"delete","key":"b"}`), 400, "{tag}"},
		{"POST /v1/batch", "", batch(`{"op":"put","key":"{t}b"}`), 400, "ops[1]"},
		{"POST /v1/batch", "", batch(`{"op":"delete","key":"{t}\ud800"}`), 400, "surrogate"},
		{"POST /v1/batch", "", batch(`{"op":"delete","key":"{t}\ufffd\\\uDC08\ud83d"}`), 400, "surrogate"},
		{"POST /v1/batch", "", batch(`{"op":"put","key":"{t}b","value":` + text(17<<10) + `}`), 413, "ops[1]"},
		{"POST /v1/batch", "", batch(`{"op":"check","key":"{t}b","revision":7}`), 412, "conflict"},
		{"GET /v1/keys", "", "", 200, `{"entries":[]}`}, // nothing above has written

		{"POST /v1/batch", "", batch(`{"op":"put","key":"{t}b","value":2,"ttl":"1h","revision":0}`), 200, "revision"},
		{"GET /v1/keys/{t}a", "", "", 200, `"value":null`},
		{"POST /v1/batch", "", batch(`{"op":"put","key":"{t}` + "\ufffd" + `\uFFFD\uD83D\udc08\\ud800","value":3}`), 200, "revision"},
		{"GET /v1/keys/{t}\ufffd\ufffd🐈%5Cud800", "", "", 200, `"value":3`},
		{"GET /v1/keys/{t}b?consistency=500ms", "", "", 200, `"expires"`},
		{"PUT /v1/keys/k", "If-None-Match: *", bom + text(16<<10) + "\r\n", 200, `"existed":false`},
		{"PUT /v1/keys/k", "If-None-Match: *", "1", 412, "conflict"},
		{"GET /v1/keys/k?consistency=local", "", "", 200, `"role":"leader"`},
		{"PUT /v1/keys/a//../b", "", bom + "[\r\n18446744073709551615, \"<é\\r\\n" + bom + ">\"]", 200, ""},
		{"GET /v1/keys/a%2F%2F..%2Fb", "", "", 200, `{"key":"a//../b","value":[18446744073709551615,"<é\r\n` + bom + `>"]`},
		{"PUT /v1/keys/once", "Idempotency-Key: i", "1", 200, ""},
		{"DELETE /v1/keys/once", "", "", 200, `"existed":true`},
		{"PUT /v1/keys/once", "Idempotency-Key: i", "1", 200, ""},
		{"PUT /v1/keys/once", "Idempotency-Key: i", "2", 422, "dempotency"},
		{"GET /v1/keys/once", "", "", 404, "not found"},
		{"GET /metrics", "", "", 200, "copycat_"},
	} {
		e.check(t, web)
	}
	_, header := exchange{"GET /v1/keys/k", "", "", 200, ""}.check(t, web)
	tag := header.Get("ETag")
	exchange{"GET /v1/keys/k", "If-None-Match: " + tag, "", 304, ""}.check(t, web)
	_, header = exchange{"PUT /v1/keys/k", "If-Match: " + tag, "2", 200, ""}.check(t, web)
	exchange{"DELETE /v1/keys/k", "If-Match: " + tag, "", 412, ""}.check(t, web)
	exchange{"DELETE /v1/keys/k", "If-Match: " + header.Get("ETag"), "", 200, ""}.check(t, web)

	// The answer to an oversized body does not wait for it.
	conn, err := net.Dial("tcp", web.Listener.Addr().String())
	must(t, err)
	_, err = io.WriteString(conn, "PUT /v1/keys/k HTTP/1.1\r\nHost: localhost\r\nContent-Length: 20000\r\n\r\n")
	must(t, errors.Join(err, conn.SetDeadline(time.Now().Add(time.Minute))))
	if line, err := bufio.NewReader(conn).ReadString('\n'); !strings.Contains(line, "413") {
		t.Errorf("got %q, %v", line, err)
	}
	must(t, conn.Close())
}

func TestUnusualKeysAreListedInPages(t *testing.T) {
	web := startServers(t, 1)[0]
	client := kvclient.Client{Servers: []string{web.URL}}
	keys := []string{"\n", "%", "%2F", ".", "..", "/", "a b+c?d#e", "a/", "a//b", "a/b", "livez", strings.Repeat("🐈", 128)}
	for _, key := range keys {
		_, err := client.Put(t.Context(), key, []byte("1"), 0)
		must(t, err)
	}
	var listed []string
	for cursor, more := "", true; more; more = cursor != "" {
		var page api.Page
		body, _ := exchange{"GET /v1/keys?limit=5&cursor=" + cursor, "", "", 200, ""}.check(t, web)
		must(t, json.Unmarshal(body, &page))
		for _, e := range page.Entries[:min(5, len(page.Entries))] {
			listed = append(listed, e.Key)
		}
		cursor = page.Cursor
	}
	if !slices.Equal(listed, keys) {
		t.Errorf("listed %q", listed)
	}
}

func TestProtect(t *testing.T) {
	for token, exchanges := range map[string][]exchange{
		"": {
			{"PUT /v1/keys/k", "Host: localhost:1", "", 200, ""},
			{"POST /v1/batch", "Sec-Fetch-Site: cross-site", "", 403, "cross-origin"},
			{"POST /v1/leave", "Origin: https://site.example", "", 403, "cross-origin"},
			{"GET /v1/keys", "Host: site.example", "", 403, "Host"},
		},
		"secret": {
			{"GET /livez", "", "", 200, ""},
			{"GET /readyz", "", "", 200, ""},
			{"GET /metrics", "", "", 401, "token"},
			{"GET /v1/keys/livez", "", "", 401, "token"},
			{"GET /", "Authorization: Bearer secre", "", 401, "token"},
			{"GET /", "Authorization: bearer secret", "", 200, ""},
			{"GET /", "Authorization: Basic OnNlY3JldA==", "", 200, ""},
		},
	} {
		web := httptest.NewServer(api.Protect(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}), token, true))
		for _, e := range exchanges {
			e.check(t, web)
		}
		web.Close()
	}
}

func TestClientFailsOver(t *testing.T) {
	webs := startServers(t, 2)
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	forgetful := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		webs[0].Config.Handler.ServeHTTP(httptest.NewRecorder(), r)
		panic(http.ErrAbortHandler) // the write is applied and its response is lost
	}))
	defer forgetful.Close()
	writer, watcher := kvclient.Client{Servers: []string{forgetful.URL, webs[1].URL}}, kvclient.Client{Servers: []string{webs[0].URL, webs[1].URL}}
	put := func(value string, ttl time.Duration) {
		_, err := writer.Put(ctx, "k\r\n", []byte(value), ttl)
		must(t, err)
	}
	var seen []string
	err := watcher.Watch(ctx, "k", func() { put("[\r\n1]", 0) }, func(e api.Event) {
		if seen = append(seen, e.String()); len(seen) == 1 {
			webs[0].CloseClientConnections()
			put("2", time.Millisecond)
		} else if e.Type == "expire" {
			cancel()
		}
	})
	if want := []string{`put "k\r\n" [1]`, `put "k\r\n" 2`, `expire "k\r\n"`}; !slices.Equal(seen, want) {
		t.Errorf("saw %q, then %v", seen, err)
	}
}
