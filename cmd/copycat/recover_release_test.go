package main

import (
	"bytes"
	"context"
	"encoding/hex"
	"net"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/copycat-replication/copycat/internal/testing/long"
	"github.com/copycat-replication/copycat/internal/testing/testenv"
)

// withoutSurvey returns a directory whose socket forwards to a node, except for the route that the first release lacks.
func withoutSurvey(t *testing.T, dir string) string {
	t.Helper()
	proxy := httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: "node"})
	proxy.Transport = &http.Transport{DisableKeepAlives: true, DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, "unix", socketOf(dir))
	}}
	here := testenv.SocketDir(t)
	l, err := net.Listen("unix", filepath.Join(here, "status.sock"))
	noError(t, err)
	server := &httptest.Server{Listener: l, Config: &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if strings.Contains(r.URL.Path, "survey") {
			http.NotFound(w, r)
			return
		}
		proxy.ServeHTTP(w, r)
	})}}
	server.Start()
	t.Cleanup(server.Close)
	return here
}

func TestRecoverCatalogAsksAnOldNode(t *testing.T) {
	long.Only(t)
	t.Parallel()
	o := newOutage(t, nil)
	rome := config(t, "rome", o.peer)
	rome.NonVoting = true
	subscribe(t, start(t, rome), o.id).await(t, "line-19")
	old := withoutSurvey(t, rome.CopyCatDataDir)
	args := []string{"recover", "-structure", "catalog", "-yes", "-ask", old, o.dir(0)}
	expect(t, 1, "has its quorum", args...)
	o.stop(0, 1, 2)
	expect(t, 0, "recovered catalog", args...)
}

// One lost node has rejoined empty, and the other has founded a cluster, so the first cannot identify it.
func TestRecoverCatalogNeedsNoKey(t *testing.T) {
	long.Only(t)
	t.Parallel()
	o := newOutage(t, bytes.Repeat([]byte{7}, 32))
	o.wipe(o.peer)
	o.stop(0, 2)
	o.cfgs[2].CopyCatDataDir, o.cfgs[2].PeersToContact = t.TempDir(), nil
	start(t, o.cfgs[2])
	pollUntil(t, "two dead nodes", func() bool {
		s := o.nodes[1].Status()
		for _, n := range s.Nodes {
			if n.Alive && n.NodeID != s.NodeID {
				return false
			}
		}
		return true
	})
	o.recoverAll([]string{"-ask", o.dir(1), o.dir(0)}, 1, "-cluster-key-file")
	o.recoverAll([]string{"-structure", "catalog", "-yes", "-ask", o.dir(1), o.dir(0)}, 0, "UNIDENTIFIED", "recovered catalog")
}

func TestRecoverKeySources(t *testing.T) {
	want, home := bytes.Repeat([]byte{7}, 32), t.TempDir()
	text := hex.EncodeToString(want)
	noError(t, os.WriteFile(filepath.Join(home, "key"), []byte("\ufeff"+text+"\r\n"), 0o600))
	t.Setenv("HOME", home)
	t.Setenv("USERPROFILE", home)
	if _, err := probeKey(text); err == nil || strings.Contains(err.Error(), text) {
		t.Errorf("a key in place of its file: %v", err)
	}
	t.Setenv("COPYCAT_CLUSTER_KEY", "a program's own passphrase")
	for file, want := range map[string][]byte{"": nil, "~/missing": nil, "~/key\r": want} {
		t.Setenv("COPYCAT_CLUSTER_KEY_FILE", file)
		if key, err := probeKey(""); err != nil || !bytes.Equal(key, want) {
			t.Errorf("file %q in the environment: key %x, error %v", file, key, err)
		}
	}
}
