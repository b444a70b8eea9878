package s3

import (
	"context"
	"net/url"
	"regexp"
	"strings"

	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/smithy-go/auth"
	"github.com/aws/smithy-go/encoding/httpbinding"
	endpoints "github.com/aws/smithy-go/endpoints"
	smithyhttp "github.com/aws/smithy-go/transport/http"
)

// globalHost stands for all of AWS's regions.
const globalHost = "s3.amazonaws.com"

// regionalHost matches AWS's public and VPC endpoints, and captures the region.
var regionalHost = regexp.MustCompile(
	`^(?:\w+\.vpce-.+\.)?s3(?:-fips)?(?:\.dualstack)?[.-]([a-z]+(?:-[a-z]+)+-\d+)(?:\.vpce)?\.amazonaws\.(?:com|com\.cn|eu)$`)

// server is an endpoint that the user has given.
type server struct {
	bucket   url.URL
	isGlobal bool
}

func newServer(endpoint *url.URL, c Config) *server {
	defaultPort := ":443"
	if endpoint.Scheme == "http" {
		defaultPort = ":80"
	}
	bucket := url.URL{Scheme: endpoint.Scheme, Host: strings.TrimSuffix(endpoint.Host, defaultPort)}
	breaksCertificate := endpoint.Scheme == "https" && strings.Contains(c.Bucket, ".") // a wildcard covers one label
	inHost := wantsBucketInHost(endpoint) && !breaksCertificate
	if c.PathStyle != nil {
		inHost = !*c.PathStyle
	}
	if inHost {
		bucket.Host = c.Bucket + "." + bucket.Host
	} else {
		// The path is signed as it is sent, and SigV4 escapes every reserved character, such as the colon of Ceph's TENANT:BUCKET.
		bucket.Path, bucket.RawPath = "/"+c.Bucket, "/"+httpbinding.EscapePath(c.Bucket, true)
	}
	return &server{bucket: bucket, isGlobal: endpoint.Hostname() == globalHost}
}

func wantsBucketInHost(endpoint *url.URL) bool {
	switch endpoint.Hostname() {
	case globalHost, "s3-external-1.amazonaws.com", "storage.googleapis.com":
		return true
	}
	return regionOf(endpoint) != "" || strings.HasSuffix(endpoint.Hostname(), "aliyuncs.com")
}

// regionOf returns the region in the name of one of AWS's endpoints, or "".
func regionOf(endpoint *url.URL) string {
	if match := regionalHost.FindStringSubmatch(endpoint.Hostname()); match != nil {
		return match[1]
	}
	return ""
}

// fixedEndpoint sends every request to a server as it was given. The SDK's own rules would refuse the server beside
// the settings for FIPS and dual stack, and would overrule PathStyle for some names of buckets.
type fixedEndpoint struct {
	server server
	region string
}

// ResolveEndpoint implements s3.EndpointResolverV2.
func (f fixedEndpoint) ResolveEndpoint(context.Context, s3.EndpointParameters) (endpoints.Endpoint, error) {
	signing := &auth.Option{SchemeID: auth.SchemeIDSigV4}
	smithyhttp.SetSigV4SigningName(&signing.SignerProperties, "s3")
	smithyhttp.SetSigV4SigningRegion(&signing.SignerProperties, f.region)
	smithyhttp.SetDisableDoubleEncoding(&signing.SignerProperties, true)
	endpoint := endpoints.Endpoint{URI: f.server.bucket}
	auth.SetAuthOptions(&endpoint.Properties, []*auth.Option{signing})
	return endpoint, nil
}

// parseEndpoint takes a bare host for an HTTPS URL.
func parseEndpoint(text string) (_ *url.URL, ok bool) {
	if !strings.Contains(text, "://") {
		text = "https://" + text
	}
	u, err := url.Parse(text)
	if err != nil {
		return nil, false
	}
	isHTTP := u.Scheme == "https" || u.Scheme == "http"
	hasExtras := u.User != nil || u.RawQuery != ""
	return u, isHTTP && u.Host != "" && !hasExtras
}
