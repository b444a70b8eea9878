package s3

import (
	"bytes"
	"cmp"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/copycat-replication/copycat/archive"
)

// cloud stands for S3, STS and the credentials agents. It answers every request of a store in memory, whatever the
// host, so these tests open no socket.
type cloud struct {
	t *testing.T

	mu       sync.Mutex
	requests []string // METHOD HOST KEY
	hook     func(*http.Request) (*answer, error)
	issued   int
}

const (
	agentURL = "http://127.0.0.1/agent"
	secret   = "very/secret+key"
)

type answer struct {
	status int
	body   string
}

// newCloud replaces the machine's AWS settings by NAME=VALUE pairs. A name with a slash is a file below the home directory.
func newCloud(t *testing.T, settings ...string) *cloud {
	for _, variable := range os.Environ() {
		if name, _, _ := strings.Cut(variable, "="); strings.HasPrefix(name, "AWS_") {
			t.Setenv(name, "")
			_ = os.Unsetenv(name) // the SDK tells an empty variable from a missing one; t.Setenv restores it
		}
	}
	t.Setenv("HOME", t.TempDir())
	t.Setenv("AWS_EC2_METADATA_DISABLED", "true")
	t.Setenv("AWS_MAX_ATTEMPTS", "1")
	t.Setenv("AWS_REGION", "eu-west-1")
	c := &cloud{t: t}
	c.set(settings...)
	return c
}

func (c *cloud) set(settings ...string) {
	for _, setting := range settings {
		name, value, _ := strings.Cut(strings.ReplaceAll(setting, "~", os.Getenv("HOME")), "=")
		if !strings.Contains(name, "/") {
			c.t.Setenv(name, value)
			continue
		}
		c.must(os.MkdirAll(filepath.Dir(name), 0o700))
		c.must(os.WriteFile(name, []byte(value), 0o600))
	}
}

func (c *cloud) must(err error) {
	c.t.Helper()
	if err != nil {
		c.t.Fatal(err)
	}
}

func (c *cloud) open(config Config) archive.Store {
	c.t.Helper()
	config.Bucket = cmp.Or(config.Bucket, "bucket")
	store, err := newStore(config, func(*http.Transport) http.RoundTripper { return c }, &http.Client{Transport: c, Timeout: roleTimeout})
	c.must(err)
	return store
}

// intercept has hook see each request first. The usual answer follows if it returns neither an answer nor an error.
func (c *cloud) intercept(hook func(*http.Request) (*answer, error)) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.hook = hook
}

// seen returns the requests since the last call.
func (c *cloud) seen() string {
	c.mu.Lock()
	defer c.mu.Unlock()
	text := strings.Join(c.requests, ", ")
	c.requests = nil
	return text
}

func signingKey(r *http.Request) string {
	_, key, _ := strings.Cut(r.Header.Get("Authorization"), "Credential=")
	key, _, _ = strings.Cut(key, "/")
	return key
}

func (c *cloud) RoundTrip(r *http.Request) (_ *http.Response, err error) {
	c.mu.Lock()
	c.requests = append(c.requests, strings.TrimSpace(cmp.Or(r.Method, http.MethodGet)+" "+r.URL.Host+" "+signingKey(r)))
	hook := c.hook
	c.mu.Unlock()
	var a *answer
	if hook != nil {
		if a, err = hook(r); err != nil {
			return nil, err
		}
	}
	if a == nil {
		a = c.usualAnswer(r)
	}
	w := httptest.NewRecorder()
	w.Header().Set("Last-Modified", time.Now().UTC().Format(http.TimeFormat))
	w.WriteHeader(a.status)
	w.Body = bytes.NewBufferString(a.body)
	return w.Result(), nil
}

// usualAnswer issues keys for an hour. STS names them after the role, and an agent numbers them.
func (c *cloud) usualAnswer(r *http.Request) *answer {
	expiry := time.Now().Add(time.Hour).UTC().Format(time.RFC3339)
	switch {
	case r.Method == http.MethodPost:
		return &answer{http.StatusOK, fmt.Sprintf("<R><%[1]sResult><Credentials><AccessKeyId>%s</AccessKeyId><SecretAccessKey>%s</SecretAccessKey>"+
			"<SessionToken>token</SessionToken><Expiration>%s</Expiration></Credentials></%[1]sResult></R>", r.FormValue("Action"), r.FormValue("RoleArn"), secret, expiry)}
	case r.URL.String() == agentURL:
		c.mu.Lock()
		defer c.mu.Unlock()
		c.issued++
		return &answer{http.StatusOK, fmt.Sprintf(`{"AccessKeyId":"agent%d","SecretAccessKey":%q,"Token":"token","Expiration":%q}`, c.issued, secret, expiry)}
	case r.Body != nil:
		_, _ = io.Copy(io.Discard, r.Body)
	}
	return &answer{status: http.StatusOK}
}

func errorAnswer(status int, code string) *answer {
	return &answer{status, "<Error><Code>" + code + "</Code><Message>no</Message></Error>"}
}
