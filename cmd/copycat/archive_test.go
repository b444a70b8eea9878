package main

import (
	"crypto/rand"
	"encoding/json"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/copycat-replication/copycat/internal/testing/golden"
	"github.com/copycat-replication/copycat/internal/testing/long"
)

func TestArchiveInDirectory(t *testing.T) {
	long.Only(t)
	t.Parallel()
	undoABadWrite(t, filepath.Join(t.TempDir(), "archive"))
}

// TestArchiveInS3 needs the server that .ci/s3 starts.
func TestArchiveInS3(t *testing.T) {
	bucket := os.Getenv("COPYCAT_TEST_S3")
	if bucket == "" {
		t.Skip("run .ci/s3, which starts a server")
	}
	t.Setenv("AWS_EC2_METADATA_DISABLED", "true")
	expect(t, 1, "no such S3 bucket", "archive", "s3://no-such-bucket/app")
	verifyANewArchive(t, bucket+"/"+rand.Text())
	undoABadWrite(t, bucket+"/"+rand.Text())
}

// verifyANewArchive follows the example in docs/operations/s3.md, which shows its output.
func verifyANewArchive(t *testing.T, location string) {
	root := t.TempDir()
	dir := filepath.Join(root, "app")
	node := spawn(t, root, "serve", "-dir", dir, "-host", "127.0.0.1", "-port", "0", "-gossip-port", "0", "-archive", location)
	expect(t, 0, "healthy", "wait", dir)
	expect(t, 0, "", "create", dir, "map", "orders")
	var out strings.Builder
	pollUntil(t, "the map is archived", func() bool {
		out.Reset()
		code := run(t.Context(), []string{"restore", "-at", "latest", "-verify", location}, nil, &out, io.Discard)
		return code == 0 && strings.Contains(out.String(), "orders")
	})
	golden.CompareSample(t, "s3-verify", out.String())
	node.stop(t, syscall.SIGTERM)
}

// awaitArchived returns an archived moment that is later than the call. It writes, because an idle cluster archives once a minute.
func awaitArchived(t *testing.T, dir, location string) (at time.Time) {
	t.Helper()
	began := time.Now()
	expect(t, 0, "", "put", dir, "orders", "bob", rand.Text())
	pollUntil(t, "the archive is current", func() bool {
		var out strings.Builder
		var timelines []timelineView
		if run(t.Context(), []string{"archive", "-json", location}, nil, &out, io.Discard) != 0 {
			return false
		}
		noError(t, json.Unmarshal([]byte(out.String()), &timelines))
		for _, r := range timelines[0].Ranges {
			at = r.To
		}
		return at.After(began)
	})
	return at
}

func undoABadWrite(t *testing.T, location string) {
	c := serveCluster(t, "a")
	c.nodes["a"].stop(t, syscall.SIGTERM)
	p, dir := c.serve(t, "a", "-archive", location, "-archive-keep", "2d"), c.dir("a")
	expect(t, 0, "", "create", dir, "map", "orders")
	expect(t, 0, "", "put", dir, "orders", "alice", "good")
	acknowledged := time.Now()
	var good time.Time
	for good.Sub(acknowledged) < 3*time.Second {
		good = awaitArchived(t, dir, location)
	}
	expect(t, 0, "", "put", dir, "orders", "alice", "bad")

	expect(t, 0, "the moment is", "restore", "-at", exactTime(good), "-structure", "orders", "-as", "orders-before", location, dir)
	expect(t, 0, "good", "get", dir, "orders-before", "alice")
	expect(t, 1, time.Now().UTC().Format("2006-"), "restore", "-at", "1h", "-verify", location)
	expect(t, 1, "still", "archive", "-end", dir)
	awaitArchived(t, dir, location)
	expect(t, 0, "", "put", dir, "orders", "alice", "last")
	p.stop(t, syscall.SIGTERM) // which archives the last changes

	expect(t, 0, "restorable", "archive", location)
	expect(t, 0, "restored 2 structures", "restore", "-at", "latest", location, c.dir("restored"))
	spawn(t, c.root, "serve", "-dir", c.dir("restored"), "-host", "127.0.0.1", "-port", "0", "-gossip-port", "0")
	expect(t, 0, "healthy", "wait", c.dir("restored"))
	expect(t, 0, "last", "get", c.dir("restored"), "orders", "alice")
}

func TestArchiveRefusalIsInStatus(t *testing.T) {
	long.Only(t)
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusForbidden) }))
	defer server.Close()
	t.Setenv("AWS_EC2_METADATA_DISABLED", "true")
	t.Setenv("AWS_ACCESS_KEY_ID", "id")
	t.Setenv("AWS_SECRET_ACCESS_KEY", "wrong")
	c := serveCluster(t, "a")
	c.nodes["a"].stop(t, syscall.SIGTERM)
	c.serve(t, "a", "-archive", "s3://bucket/app?region=here&endpoint="+server.URL)
	pollUntil(t, "the status names the refusal", func() bool {
		var out strings.Builder
		run(t.Context(), []string{"status", c.dir("a")}, nil, &out, io.Discard)
		return strings.Contains(out.String(), "archive_failed") && strings.Contains(out.String(), "credentials are missing or refused")
	})
}

func TestArchiveArguments(t *testing.T) {
	t.Parallel()
	empty := t.TempDir()
	file := filepath.Join(empty, "file")
	noError(t, os.WriteFile(file, nil, 0o600))
	expect(t, 2, "only one moment", "restore", "-at", "10m", "-verify", file)
	expect(t, 2, "not a time", "restore", "-at", "01/03/2026", "-verify", empty)
	expect(t, 2, "a directory or s3://", "archive", "gs://bucket/app")
	expect(t, 2, "s3://BUCKET/PREFIX", "archive", "s3:/bucket/app")
	expect(t, 1, empty, "archive", filepath.Join(empty, "missing"))
	expect(t, 2, "needs -archive", "serve", "-dir", empty, "-archive-keep", "1h")
	expect(t, 2, "positive duration", "serve", "-dir", empty, "-archive", empty, "-archive-keep", "7")
	if out := expect(t, 2, "credentials", "serve", "-dir", empty, "-archive", "s3://id:hunter2@bucket"); strings.Contains(out, "hunter2") {
		t.Errorf("the secret is printed: %s", out)
	}
}
