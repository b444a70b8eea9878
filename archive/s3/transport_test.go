package s3

import (
	"context"
	"crypto/sha256"
	"fmt"
	"io"
	"net/http"
	"os"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	v4 "github.com/aws/aws-sdk-go-v2/aws/signer/v4"
)

func TestEndpointIsUsedAsGiven(t *testing.T) {
	for _, c := range []struct{ bucket, endpoint, setting, host string }{
		{"bucket", "", "", "bucket.s3.eu-west-1.amazonaws.com"},
		{"bucket", "", "AWS_REGION=xx-new-1", "bucket.s3.xx-new-1.amazonaws.com"},
		{"bucket", "", "AWS_REGION=eusc-de-east-1", "bucket.s3.eusc-de-east-1.amazonaws.eu"},
		{"bucket", "", "AWS_USE_DUALSTACK_ENDPOINT=true", "bucket.s3.dualstack.eu-west-1.amazonaws.com"},
		{"bucket", "", "AWS_ENDPOINT_URL_S3=https://s3-eu-west-1.amazonaws.com", "bucket.s3-eu-west-1.amazonaws.com"},
		{"bucket", "s3.eu-west-1.amazonaws.com:443", "AWS_USE_DUALSTACK_ENDPOINT=true", "bucket.s3.eu-west-1.amazonaws.com"},
		{"bucket", "s3.dualstack.eu-west-1.amazonaws.com", "", "bucket.s3.dualstack.eu-west-1.amazonaws.com"},
		{"bucket", "s3.amazonaws.com", "", "bucket.s3.amazonaws.com"},
		{"bucket", "s3.xx-new-1.amazonaws.com", "AWS_REGION=xx-new-1", "bucket.s3.xx-new-1.amazonaws.com"},
		{"bucket", "bucket.vpce-1.s3.eu-west-1.vpce.amazonaws.com", "", "bucket.bucket.vpce-1.s3.eu-west-1.vpce.amazonaws.com"},
		{"bucket", "s3.example.test", "AWS_REGION=zone:one AWS_USE_FIPS_ENDPOINT=true", "s3.example.test"},
		{"tenant:Old_Bucket", "s3.example.test", "", "s3.example.test"},
		{"bucket", "oss-cn-hangzhou.aliyuncs.com", "", "bucket.oss-cn-hangzhou.aliyuncs.com"},
		{"my.bucket", "", "", "s3.eu-west-1.amazonaws.com"},
		{"my.bucket", "s3.eu-west-1.amazonaws.com:8443", "", "s3.eu-west-1.amazonaws.com:8443"},
	} {
		aws := newCloud(t, strings.Fields(c.setting)...)
		synctest.Test(t, func(t *testing.T) { // the clock stands still, so the signature can be repeated
			aws.intercept(func(r *http.Request) (*answer, error) {
				if r.Host != "" && r.Host != r.URL.Host || r.Header.Get("Authorization") != signature(t, r, os.Getenv("AWS_REGION")) {
					t.Errorf("%+v: the signature does not cover the host %s", c, r.Host)
				}
				return nil, nil
			})
			store := aws.open(Config{Bucket: c.bucket, Endpoint: c.endpoint, AccessKeyID: "id", SecretAccessKey: secret, SessionToken: "token"})
			err := store.Create(t.Context(), "x +é", []byte("data"))
			if got := aws.seen(); err != nil || got != "PUT "+c.host+" id" {
				t.Errorf("%+v: got %q: %v", c, got, err)
			}
		})
	}
}

// signature signs a request with the body "data" again, for the host to which it is sent.
func signature(t *testing.T, r *http.Request, region string) string {
	r = r.Clone(t.Context())
	r.Host = r.URL.Host
	keys := aws.Credentials{AccessKeyID: "id", SecretAccessKey: secret, SessionToken: "token"}
	err := v4.NewSigner().SignHTTP(t.Context(), keys, r, fmt.Sprintf("%x", sha256.Sum256([]byte("data"))), "s3", region, time.Now(),
		func(o *v4.SignerOptions) { o.DisableURIPathEscaping = true })
	if err != nil {
		t.Error(err)
	}
	return r.Header.Get("Authorization")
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
