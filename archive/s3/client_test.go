package s3

import (
	"errors"
	"io"
	"io/fs"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/copycat-replication/copycat/archive"
)

var fixedKeys = Config{AccessKeyID: "id", SecretAccessKey: secret}

func TestAttemptsAreFewAndQuick(t *testing.T) {
	for _, c := range []struct {
		reply    *answer
		attempts int
	}{
		{errorAnswer(http.StatusServiceUnavailable, "SlowDown"), attempts},
		{errorAnswer(http.StatusConflict, "ConditionalRequestConflict"), attempts},
		{errorAnswer(http.StatusBadRequest, "RequestTimeout"), attempts},
		{&answer{http.StatusBadGateway, "<html>down</html>"}, attempts},
		{errorAnswer(http.StatusPreconditionFailed, "PreconditionFailed"), 1},
		{errorAnswer(http.StatusForbidden, "AccessDenied"), 1},
	} {
		aws := newCloud(t)
		aws.intercept(func(*http.Request) (*answer, error) { return c.reply, nil })
		synctest.Test(t, func(t *testing.T) {
			store := aws.open(fixedKeys)
			for range 60 { // enough to use up the SDK's default quota of retries
				began := time.Now()
				err := store.Create(t.Context(), "x", []byte("data"))
				if got := strings.Count(aws.seen(), "PUT"); err == nil || got != c.attempts || time.Since(began) > 2*time.Second {
					t.Fatalf("%v: %d attempts in %v: %v", c.reply, got, time.Since(began), err)
				}
			}
		})
	}
}

func TestBare404MeansAnObjectOnlyWhereOneWasNamed(t *testing.T) {
	for region, want := range map[string]error{"eu-west-1": fs.ErrNotExist, "": ErrNoBucket} {
		aws := newCloud(t, "AWS_REGION="+region)
		aws.intercept(func(*http.Request) (*answer, error) { return &answer{status: http.StatusNotFound}, nil })
		store := aws.open(fixedKeys)
		if _, err := store.Read(t.Context(), "x"); !errors.Is(err, want) {
			t.Errorf("read in the region %q: %v", region, err)
		}
		if _, err := store.List(t.Context(), "", ""); !errors.Is(err, ErrNoBucket) {
			t.Errorf("list in the region %q: %v", region, err)
		}
	}
}

// The SDK signs the path as it sends it, and the server signs it with all reserved characters escaped.
func TestBucketOfATenantIsEscapedInThePath(t *testing.T) {
	var paths []string
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		paths = append(paths, r.URL.EscapedPath())
		_, _ = io.WriteString(w, "<ListBucketResult><IsTruncated>false</IsTruncated></ListBucketResult>")
	}))
	defer server.Close()
	store, err := New(Config{Bucket: "team:archive", Prefix: "a:b", Endpoint: server.URL, Region: "default", AccessKeyID: "id", SecretAccessKey: secret})
	if err != nil {
		t.Fatal(err)
	}
	created := store.Create(t.Context(), "x", []byte("data"))
	_, listed := store.List(t.Context(), "", "")
	if want := []string{"/team%3Aarchive/a%3Ab/x", "/team%3Aarchive"}; created != nil || listed != nil || !slices.Equal(paths, want) {
		t.Errorf("paths %q, want %q; errors: %v, %v", paths, want, created, listed)
	}
}

func TestListingIsCompleteOrFails(t *testing.T) {
	page := func(content string) string { return "<ListBucketResult>" + content + "</ListBucketResult>" }
	const more = "<IsTruncated>true</IsTruncated>"
	for first, want := range map[string][]string{
		page(more + "<NextContinuationToken>t</NextContinuationToken><Contents><Key>a+/</Key></Contents><Contents><Key>a+</Key></Contents>"): {"a+", "b +"},
		page(more): nil,
		"":         nil,
	} {
		aws := newCloud(t)
		aws.intercept(func(r *http.Request) (*answer, error) {
			if r.URL.Query().Get("continuation-token") == "t" {
				return &answer{http.StatusOK, page("<EncodingType>url</EncodingType><Contents><Key>b+%2B</Key></Contents>")}, nil
			}
			return &answer{http.StatusOK, first}, nil
		})
		got, err := aws.open(fixedKeys).List(t.Context(), "", "")
		if !slices.Equal(got, want) || (err != nil) != (want == nil) {
			t.Errorf("after %q: got %q, want %q: %v", first, got, want, err)
		}
	}
}

// endless is a body without an end, which counts the bytes that are read.
type endless struct{ read int }

func (e *endless) Read(p []byte) (int, error) {
	e.read += len(p)
	return len(p), nil
}

func TestEndlessBodyIsNotReadToItsEnd(t *testing.T) {
	newCloud(t)
	for status, limit := range map[int]int{http.StatusOK: archive.MaxObjectSize + 1, http.StatusBadRequest: maxErrorBody} {
		body := &endless{}
		store, err := newStore(Config{Bucket: "bucket", AccessKeyID: "id", SecretAccessKey: secret}, func(*http.Transport) http.RoundTripper {
			return roundTripper(func(*http.Request) (*http.Response, error) {
				return &http.Response{StatusCode: status, Header: http.Header{}, ContentLength: -1, Body: io.NopCloser(body)}, nil
			})
		}, nil)
		if err != nil {
			t.Fatal(err)
		}
		if _, err := store.Read(t.Context(), "x"); err == nil || body.read > limit {
			t.Errorf("status %d: read %d bytes: %v", status, body.read, err)
		}
	}
}
