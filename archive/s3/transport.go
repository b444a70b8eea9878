package s3

import (
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"net"
	"net/http"
	"os"
	"strings"
	"time"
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
	t := &http.Transport{
		Proxy:                 http.ProxyFromEnvironment,
		DialContext:           (&net.Dialer{Timeout: 30 * time.Second}).DialContext,
		TLSClientConfig:       &tls.Config{MinVersion: tls.VersionTLS12},
		TLSHandshakeTimeout:   10 * time.Second,
		ResponseHeaderTimeout: time.Minute,
		MaxIdleConnsPerHost:   16,
		IdleConnTimeout:       idleTimeout,
		DisableCompression:    true, // an object is read as it was stored
	}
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
