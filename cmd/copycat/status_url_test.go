package main

import (
	"encoding/json"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/admin"
	"github.com/copycat-replication/copycat/copycattest"
)

func TestStatusURL(t *testing.T) {
	t.Parallel()
	cc := copycattest.StartCluster(t, 1, func(c *copycat.Config) { c.NodeName = "zürich\u202e" }).Nodes[0]
	if err := cc.CreateDataStructure(t.Context(), copycat.NamedID("my orders")); err != nil {
		t.Fatal(err)
	}
	if err := cc.WaitHealthy(t.Context()); err != nil {
		t.Fatal(err)
	}
	mux := http.NewServeMux()
	mux.Handle("/admin/", admin.Handler(cc))
	for path, body := range map[string]string{
		"/other/":   "<html>",
		"/newer/":   `{"version": 2, "cluster_id": "c"}`,
		"/control/": `{"version": 1, "cluster_id": "\u001b[2J\u009b", "nodes": [{"name": "a\tb\nc"}]}`,
	} {
		mux.HandleFunc(path, func(w http.ResponseWriter, _ *http.Request) { _, _ = io.WriteString(w, body) })
	}
	server := httptest.NewServer(mux)
	defer server.Close()
	base := strings.Replace(server.URL, "//", "//user:password@", 1)

	for _, c := range []struct {
		path string
		code int
		want string
	}{
		{"/admin", 0, `zürich\u202e`},
		{"/admin/?q=catalog", 0, "including the catalog"},
		{"/admin/status.json?q=my orders", 0, "\n" + `"my orders"  `},
		{"/admin/?limit=x", 1, "want a number"},
		{"/control", 0, `a\tb\nc`},
		{"", 1, "with its prefix"},
		{"/other", 1, "not a CopyCat status"},
		{"/newer", 1, "use a newer"},
		{"/%zz", 1, "invalid URL"},
	} {
		var text, data strings.Builder
		if code := run(t.Context(), []string{"status", base + c.path}, nil, &text, &text); code != c.code || !strings.Contains(text.String(), c.want) {
			t.Errorf("%s: exit code %d, want %d and %q:\n%s", c.path, code, c.code, c.want, &text)
		}
		if code := run(t.Context(), []string{"status", "-json", base + c.path}, nil, &data, &data); code != c.code || code == 0 && !json.Valid([]byte(data.String())) {
			t.Errorf("-json %s: exit code %d:\n%s", c.path, code, &data)
		}
		if both := text.String() + data.String(); strings.ContainsAny(both, "\x1b\u009b\u202e") || strings.Contains(both, "password") {
			t.Errorf("%s printed %q", c.path, both)
		}
	}
}
