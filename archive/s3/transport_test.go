package s3

import (
	"context"
	"io"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/minio/minio-go/v7/pkg/signer"
)

func TestEndpointIsUsedAsGiven(t *testing.T) {
	for _, c := range []struct{ bucket, endpoint, setting, host string }{
		{"bucket", "", "", "bucket.s3.eu-west-1.amazonaws.com"},
		{"bucket", "", "AWS_USE_DUALSTACK_ENDPOINT=true", "bucket.s3.dualstack.eu-west-1.amazonaws.com"},
		{"bucket", "", "AWS_ENDPOINT_URL_S3=https://s3-eu-west-1.amazonaws.com", "bucket.s3-eu-west-1.amazonaws.com"},
		{"bucket", "s3.eu-west-1.amazonaws.com:443", "AWS_USE_DUALSTACK_ENDPOINT=true", "bucket.s3.eu-west-1.amazonaws.com"},
		{"bucket", "s3.dualstack.eu-west-1.amazonaws.com", "", "bucket.s3.dualstack.eu-west-1.amazonaws.com"},
		{"bucket", "s3.amazonaws.com", "", "bucket.s3.amazonaws.com"},
		{"bucket", "s3.xx-new-1.amazonaws.com", "AWS_REGION=xx-new-1", "bucket.s3.xx-new-1.amazonaws.com"},
		{"bucket", "bucket.vpce-1.s3.eu-west-1.vpce.amazonaws.com", "", "bucket.bucket.vpce-1.s3.eu-west-1.vpce.amazonaws.com"},
		{"my.bucket", "s3.eu-west-1.amazonaws.com:8443", "", "s3.eu-west-1.amazonaws.com:8443"},
	} {
		aws := newCloud(t, strings.Fields(c.setting)...)
		synctest.Test(t, func(t *testing.T) { // the clock stands still, so the signature can be repeated
			aws.intercept(func(r *http.Request) (*answer, error) {
				region := strings.Split(r.Header.Get("Authorization"), "/")[2]
				want := signer.SignV4(*r.Clone(t.Context()), "id", secret, "token", region)
				if r.Host != r.URL.Host || r.Header.Get("Authorization") != want.Header.Get("Authorization") {
					t.Errorf("%+v: the signature does not cover the host %s", c, r.Host)
				}
				return nil, nil
			})
			store := aws.open(Config{Bucket: c.bucket, Endpoint: c.endpoint, AccessKeyID: "id", SecretAccessKey: secret, SessionToken: "token"})
			err := store.Create(t.Context(), "x", []byte("data"))
			if got := aws.seen(); err != nil || got != "PUT "+c.host+" id" {
				t.Errorf("%+v: got %q: %v", c, got, err)
			}
		})
	}
}

func TestPathStyleAtAVPCEndpoint(t *testing.T) {
	const host = "bucket.vpce-1.s3.eu-west-1.vpce.amazonaws.com" // it begins like the bucket's name
	aws := newCloud(t)
	aws.must(aws.open(Config{Endpoint: host, PathStyle: new(true), AccessKeyID: "id", SecretAccessKey: secret}).Create(t.Context(), "x", nil))
	if got := aws.seen(); got != "PUT "+host+" id" {
		t.Errorf("got %q", got)
	}
}

func TestStalledAttemptLeavesTimeForTheNext(t *testing.T) {
	wait := func(r *http.Request, d time.Duration) error {
		select {
		case <-time.After(d):
		case <-r.Context().Done():
		}
		return r.Context().Err()
	}
	for name, c := range map[string]struct {
		server   func(r *http.Request, attempt int32) error
		attempts int32
	}{
		"two stalls": {func(r *http.Request, attempt int32) error {
			if attempt <= 2 {
				return wait(r, time.Hour)
			}
			return nil
		}, 3},
		"slow server": {func(r *http.Request, _ int32) error { return wait(r, 12*time.Second) }, 2},
		"slow upload": {func(r *http.Request, _ int32) error {
			for {
				if _, err := r.Body.Read(make([]byte, 1)); err == io.EOF {
					return nil
				}
				if err := wait(r, 4*time.Second); err != nil {
					return err
				}
			}
		}, 1},
	} {
		t.Run(name, func(t *testing.T) {
			aws := newCloud(t)
			synctest.Test(t, func(t *testing.T) {
				var attempts atomic.Int32
				aws.intercept(func(r *http.Request) (*answer, error) { return nil, c.server(r, attempts.Add(1)) })
				ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second) // as the archiver does
				defer cancel()
				err := aws.open(Config{AccessKeyID: "id", SecretAccessKey: secret}).Create(ctx, "x", []byte("data"))
				if err != nil || attempts.Load() != c.attempts {
					t.Errorf("after %d attempts: %v", attempts.Load(), err)
				}
			})
		})
	}
}
