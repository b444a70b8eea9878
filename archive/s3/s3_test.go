package s3_test

import (
	"crypto/rand"
	"encoding/pem"
	"errors"
	"fmt"
	"io/fs"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/archive"
	"github.com/copycat-replication/copycat/archive/s3"
	"github.com/copycat-replication/copycat/internal/testing/memstore"
)

const secret = "very/secret+key"

// isolate removes the machine's AWS settings, and keeps the test from the metadata address.
func isolate(t *testing.T) {
	for _, variable := range os.Environ() {
		if name, _, _ := strings.Cut(variable, "="); strings.HasPrefix(name, "AWS_") {
			t.Setenv(name, "")
			_ = os.Unsetenv(name) // the SDK tells an empty variable from a missing one; t.Setenv restores it
		}
	}
	t.Setenv("HOME", t.TempDir())
	t.Setenv("AWS_EC2_METADATA_DISABLED", "true")
	t.Setenv("AWS_REGION", "us-east-1")
}

func open(t *testing.T, location string) archive.Store {
	t.Helper()
	store, err := s3.Open(location)
	if err != nil {
		t.Fatal(err)
	}
	return store
}

func serve(t *testing.T, handler http.HandlerFunc) (url string) {
	server := httptest.NewServer(handler)
	t.Cleanup(server.Close)
	return server.URL
}

func write(t *testing.T, text string) (path string) {
	t.Helper()
	path = filepath.Join(t.TempDir(), "file")
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

func expect(t *testing.T, err, want error, text string) {
	t.Helper()
	if err == nil || want != nil && !errors.Is(err, want) || !strings.Contains(err.Error(), text) || strings.Contains(err.Error(), "secret+key") {
		t.Errorf("got %v, want %v with %q and no secret", err, want, text)
	}
}

// TestServerConforms needs the server that .ci/s3 starts.
func TestServerConforms(t *testing.T) {
	bucket := os.Getenv("COPYCAT_TEST_S3")
	if bucket == "" {
		t.Skip("run .ci/s3, which starts a server")
	}
	t.Setenv("AWS_EC2_METADATA_DISABLED", "true")
	memstore.Conformance(t, func(t *testing.T) memstore.Subject {
		store, err := s3.NewPatient(s3.Config{Bucket: strings.TrimPrefix(bucket, "s3://"), Prefix: rand.Text()})
		if err != nil {
			t.Fatal(err)
		}
		return store
	})
	_, err := open(t, "s3://no-such-bucket/app").Read(t.Context(), "x")
	expect(t, err, s3.ErrNoBucket, "no-such-bucket")
	t.Setenv("AWS_SECRET_ACCESS_KEY", secret)
	expect(t, open(t, bucket).Create(t.Context(), "x", nil), s3.ErrCredentials, "SignatureDoesNotMatch")
}

func TestBadLocations(t *testing.T) {
	isolate(t)
	for location, text := range map[string]string{
		"bucket/app":                                  "s3://BUCKET/PREFIX",
		"s3://127.0.0.1/app":                          "Bucket name",
		"s3://a..b/app":                               "Bucket name",
		"s3://b/app":                                  "Bucket name",
		"s3://id:secret+key@bucket":                   "must not hold credentials",
		"s3://id:" + secret + "@bucket":               "s3://BUCKET/PREFIX",
		"s3://bucket/a//b":                            "prefix",
		"s3://bucket?secret=" + secret:                `not "secret"`,
		"s3://bucket?path-style=perhaps":              "true or false",
		"s3://bucket?endpoint=ftp://x":                "endpoint",
		"s3://bucket?endpoint=http://id:secret+key@x": "endpoint",
		"s3://bucket?ca-file=" + write(t, secret):     "no PEM certificate",
	} {
		_, err := s3.Open(location)
		expect(t, err, copycat.ErrConfig, text)
	}
}

func TestAnswersBecomeErrors(t *testing.T) {
	isolate(t)
	for _, c := range []struct {
		status int
		code   string
		want   error
		text   string
	}{
		{412, "PreconditionFailed", fs.ErrExist, "create s3://bucket/app/x"},
		{404, "NoSuchBucket", s3.ErrNoBucket, `"bucket"`},
		{301, "PermanentRedirect", s3.ErrNoBucket, "region"},
		{403, "InvalidAccessKeyId", s3.ErrCredentials, "InvalidAccessKeyId"},
		{400, "InvalidToken", s3.ErrCredentials, "InvalidToken"},
		{400, "ExpiredToken", s3.ErrCredentials, "ExpiredToken"},
		{501, "NotImplemented", nil, "conditional writes"},
		{409, "ConditionalRequestConflict", nil, "Conflict"},
	} {
		store, err := s3.New(s3.Config{Bucket: "bucket", Prefix: "/app/", AccessKeyID: "id", SecretAccessKey: "other", SessionToken: secret,
			Endpoint: serve(t, func(w http.ResponseWriter, r *http.Request) {
				for name := range r.Header {
					if strings.Contains(name, "Checksum") || name == "X-Amz-Trailer" || name == "Content-Encoding" || name == "Accept-Encoding" {
						t.Errorf("compatible servers refuse the header %s", name)
					}
				}
				if r.Header.Get("If-None-Match") != "*" || r.URL.Path != "/bucket/app/x" {
					t.Errorf("%s with %v", r.URL, r.Header)
				}
				w.WriteHeader(c.status)
				_, _ = fmt.Fprintf(w, "<Error><Code>%s</Code><Message>token %s</Message></Error>", c.code, r.Header.Get("X-Amz-Security-Token"))
			})})
		if err != nil {
			t.Fatal(err)
		}
		expect(t, store.Create(t.Context(), "x", []byte("data")), c.want, c.text)
	}
}

func TestAnswerOfAProxyNamesItsStatus(t *testing.T) {
	isolate(t)
	for status, text := range map[int]string{403: `"AccessDenied: 403 Forbidden"`, 405: `"405 Method Not Allowed"`} {
		store, err := s3.New(s3.Config{Bucket: "bucket", Region: "eu-1", AccessKeyID: "id", SecretAccessKey: secret,
			Endpoint: serve(t, func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(status) })})
		if err != nil {
			t.Fatal(err)
		}
		if err := store.Create(t.Context(), "x", nil); err == nil || !strings.Contains(err.Error(), text) {
			t.Errorf("status %d: got %v, want %s", status, err, text)
		}
	}
}

func TestPrivateCA(t *testing.T) {
	isolate(t)
	t.Setenv("AWS_ACCESS_KEY_ID", "id")
	t.Setenv("AWS_SECRET_ACCESS_KEY", secret)
	server := httptest.NewTLSServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}))
	defer server.Close()
	t.Setenv("AWS_ENDPOINT_URL", server.URL)
	expect(t, open(t, "s3://bucket").Create(t.Context(), "x", nil), nil, "certificate")
	ca := write(t, string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw})))
	if err := open(t, "s3://bucket?path-style&ca-file="+ca).Create(t.Context(), "x", nil); err != nil {
		t.Error(err)
	}
}

func TestSTSUsesTheCABundleAndTheEndpoint(t *testing.T) {
	isolate(t)
	server := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method == http.MethodPost {
			_, _ = fmt.Fprint(w, "<R><AssumeRoleWithWebIdentityResult><Credentials><AccessKeyId>web</AccessKeyId>"+
				"<SecretAccessKey>s</SecretAccessKey><SessionToken>t</SessionToken><Expiration>2100-01-01T00:00:00Z</Expiration>"+
				"</Credentials></AssumeRoleWithWebIdentityResult></R>")
		} else if got := r.Header.Get("Authorization"); !strings.Contains(got, "Credential=web/") {
			t.Errorf("the request is signed with %q", got)
		}
	}))
	defer server.Close()
	t.Setenv("AWS_ENDPOINT_URL", server.URL)
	t.Setenv("AWS_ENDPOINT_URL_STS", server.URL)
	t.Setenv("AWS_WEB_IDENTITY_TOKEN_FILE", write(t, "token"))
	t.Setenv("AWS_ROLE_ARN", "r")
	t.Setenv("AWS_CA_BUNDLE", write(t, string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw}))))
	if err := open(t, "s3://bucket").Create(t.Context(), "x", nil); err != nil {
		t.Error(err)
	}
}

func TestSourcesOfCredentials(t *testing.T) {
	role := serve(t, func(w http.ResponseWriter, r *http.Request) {
		if strings.HasSuffix(r.URL.Path, "/api/token") || strings.HasSuffix(r.URL.Path, "/security-credentials/") {
			w.Header().Set("X-Aws-Ec2-Metadata-Token-Ttl-Seconds", "60")
			_, _ = fmt.Fprint(w, "name")
			return
		}
		_, _ = fmt.Fprintf(w, `{"Code":"Success","AccessKeyId":"role","SecretAccessKey":%q,"Token":"t","Expiration":%q}`, secret, time.Now().Add(time.Hour).Format(time.RFC3339))
	})
	file := write(t, "[other]\naws_access_key_id = file\naws_secret_access_key = "+secret+"\n")
	type variables map[string]string
	for name, c := range map[string]struct {
		set          variables
		key, failure string
	}{
		"environment":                   {variables{"AWS_ACCESS_KEY_ID": "env", "AWS_SECRET_ACCESS_KEY": secret, "AWS_SHARED_CREDENTIALS_FILE": file}, "env", ""},
		"keys beside a missing profile": {variables{"AWS_ACCESS_KEY_ID": "env", "AWS_SECRET_ACCESS_KEY": secret, "AWS_PROFILE": "typo"}, "env", ""},
		"half":                          {variables{"AWS_SECRET_ACCESS_KEY": secret}, "", "AWS_ACCESS_KEY_ID"},
		"profile":                       {variables{"AWS_SHARED_CREDENTIALS_FILE": file, "AWS_PROFILE": "other"}, "file", ""},
		"no profile":                    {variables{"AWS_SHARED_CREDENTIALS_FILE": file, "AWS_PROFILE": "typo"}, "", `"typo"`},
		"corrupt file":                  {variables{"AWS_SHARED_CREDENTIALS_FILE": write(t, "[default]\n"+secret+"\n")}, "", "no keys"},
		"container":                     {variables{"AWS_CONTAINER_CREDENTIALS_FULL_URI": role + "/role"}, "role", ""},
		"machine":                       {variables{"AWS_EC2_METADATA_DISABLED": "false"}, "role", ""},
		"disabled":                      {variables{"AWS_EC2_METADATA_SERVICE_ENDPOINT": role}, "", "AWS_EC2_METADATA_DISABLED"},
	} {
		t.Run(name, func(t *testing.T) {
			isolate(t)
			t.Setenv("AWS_EC2_METADATA_SERVICE_ENDPOINT", role) // whatever the code under test decides, it asks this mock
			for name, value := range c.set {
				t.Setenv(name, value)
			}
			store := open(t, "s3://bucket?endpoint="+serve(t, func(_ http.ResponseWriter, r *http.Request) {
				if got := r.Header.Get("Authorization"); c.key == "" || !strings.Contains(got, "Credential="+c.key+"/") {
					t.Errorf("the request is signed with %q", got)
				}
			}))
			if err := store.Create(t.Context(), "x", nil); c.failure != "" {
				expect(t, err, s3.ErrCredentials, c.failure)
			} else if err != nil {
				t.Error(err)
			}
		})
	}
}
