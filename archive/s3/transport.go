package s3

import (
	"crypto/x509"
	"fmt"
	"net/http"
	"net/url"
	"os"
	"strings"
	"time"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/signer"
)

// idleTimeout ends the goroutines of a store that is no longer used, since it has no Close.
const idleTimeout = 10 * time.Second

// network turns the settings of a transport into what sends the requests. Every request for S3 passes it.
type network func(*http.Transport) http.RoundTripper

func systemNetwork(t *http.Transport) http.RoundTripper { return t }

type roundTripper func(*http.Request) (*http.Response, error)

func (f roundTripper) RoundTrip(request *http.Request) (*http.Response, error) { return f(request) }

// newTransport trusts the CAs in those files that are named. It trusts the system's too if withSystem is set, or none is named.
func newTransport(withSystem bool, caFiles ...string) (*http.Transport, error) {
	t, err := minio.DefaultTransport(true)
	if err != nil {
		return nil, err
	}
	t.IdleConnTimeout = idleTimeout
	if strings.Join(caFiles, "") == "" {
		return t, nil
	}
	pool := x509.NewCertPool()
	if withSystem {
		if system, err := x509.SystemCertPool(); err == nil {
			pool = system
		}
	}
	for _, file := range caFiles {
		if file == "" {
			continue
		}
		pem, err := os.ReadFile(file)
		if err != nil {
			return nil, err
		}
		if !pool.AppendCertsFromPEM(pem) {
			return nil, fmt.Errorf("%s has no PEM certificate", file)
		}
	}
	t.TLSClientConfig.RootCAs = pool
	return t, nil
}

// pinHost sends every request to the endpoint as it was given. minio replaces a name of AWS by one from its own
// table, and has no option against that. The signature covers the host, so such a request is signed again.
func (s *store) pinHost(endpoint *url.URL, next http.RoundTripper) http.RoundTripper {
	given := endpoint.Host
	if endpoint.Scheme == "https" {
		given = strings.TrimSuffix(given, ":443")
	} else {
		given = strings.TrimSuffix(given, ":80")
	}
	return roundTripper(func(request *http.Request) (*http.Response, error) {
		host := given
		if request.URL.Host != given && strings.HasPrefix(request.URL.Host, s.bucket+".") {
			host = s.bucket + "." + given
		}
		// The header ends in /DATE/REGION/SERVICE/aws4_request before its first comma.
		credential, _, _ := strings.Cut(request.Header.Get("Authorization"), ",")
		scope := strings.Split(credential, "/")
		if request.URL.Host == host || len(scope) < 5 {
			return next.RoundTrip(request)
		}
		request = request.Clone(request.Context())
		request.URL.Host = host
		request.Host = host
		request.Header.Del("X-Amz-Security-Token")
		keys, region := s.keys.keys(), scope[len(scope)-3]
		return next.RoundTrip(signer.SignV4(*request, keys.AccessKeyID, keys.SecretAccessKey, keys.SessionToken, region))
	})
}
