package s3

import (
	"cmp"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"strings"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/credentials"
	"github.com/minio/minio-go/v7/pkg/s3utils"
)

// globalHost stands for all of AWS's regions. minio replaces it by the name of the bucket's region.
const globalHost = "s3.amazonaws.com"

// connection is a client for one endpoint and region. It never changes; the store replaces it.
type connection struct {
	*minio.Core
	settings settings
	// mayMove says that the region or the host is only a first guess, which the server may correct.
	mayMove bool
}

// connect creates a client. It sends no request. correction is nil, or the answer by which the server has turned down
// the region or the host of an earlier client.
func (s *store) connect(set settings, correction *minio.ErrorResponse) (*connection, error) {
	c := s.sources.config
	given := cmp.Or(c.Endpoint, set.endpoint("S3"))
	endpoint, ok := parseEndpoint(cmp.Or(given, globalHost))
	if !ok || strings.Trim(endpoint.Path, "/") != "" {
		return nil, errors.New("write the endpoint as https://HOST[:PORT] or http://HOST[:PORT]")
	}
	transport, err := newTransport(false, cmp.Or(c.CAFile, set.caBundle()))
	if err != nil {
		return nil, fmt.Errorf("the CA file: %w", err)
	}
	// A profile serves many programs, so its region need not be the bucket's. Without any region, minio asks the server.
	fixedRegion := cmp.Or(c.Region, set.env.Region, s3utils.GetRegionFromURL(*endpoint))
	region := cmp.Or(fixedRegion, set.profile.Region)
	if correction != nil {
		region = cmp.Or(fixedRegion, correction.Region)
	}
	if given == "" && set.usesFIPS() {
		region = cmp.Or(region, defaultRegion)
		endpoint.Host = fipsHost(region, set.usesDualStack())
	}
	options := &minio.Options{
		Creds: credentials.New(s.keys), Secure: endpoint.Scheme == "https", MaxRetries: attempts,
		Region: region, Transport: watchStalls(s.network(transport)),
	}
	// The global name does not serve newer regions or names with dots, so it is used only until the server objects.
	givenGlobal := given != "" && endpoint.Hostname() == globalHost
	keepsHost := given != "" && (!givenGlobal || correction == nil)
	// minio signs the requests for a directory bucket with session keys of its own, and derives the host from its name.
	if keepsHost && s3utils.IsAmazonEndpoint(*endpoint) && !s3utils.IsS3ExpressBucket(c.Bucket) {
		options.Transport = s.pinHost(endpoint, options.Transport)
	}
	if c.PathStyle != nil {
		options.BucketLookup = minio.BucketLookupDNS
		if *c.PathStyle {
			options.BucketLookup = minio.BucketLookupPath
		}
	}
	client, err := minio.NewCore(endpoint.Host, options)
	if err != nil {
		return nil, err
	}
	client.SetS3EnableDualstack(set.usesDualStack() || strings.Contains(given, ".dualstack."))
	guessedRegion := region != fixedRegion
	return &connection{Core: client, settings: set, mayMove: guessedRegion || (givenGlobal && keepsHost)}, nil
}

func fipsHost(region string, dualStack bool) string {
	if dualStack {
		return "s3-fips.dualstack." + region + ".amazonaws.com"
	}
	return "s3-fips." + region + ".amazonaws.com"
}

// followRegion replaces a connection whose guess the server has turned down, and reports whether it has done so.
func (s *store) followRegion(used *connection, err error) bool {
	answer, _ := errors.AsType[minio.ErrorResponse](err)
	if !used.mayMove || !isWrongRegion(answer) {
		return false
	}
	next, err := s.connect(used.settings, &answer)
	if err != nil { // the caller reports the server's answer
		return false
	}
	s.connection.CompareAndSwap(used, next)
	return true
}

// isWrongRegion reports whether an answer says that the bucket is in another region.
func isWrongRegion(answer minio.ErrorResponse) bool {
	switch answer.Code {
	case minio.AuthorizationHeaderMalformed, minio.InvalidRegion, "InvalidRegionName", "IllegalLocationConstraintException":
		return true
	}
	return answer.StatusCode == http.StatusMovedPermanently || answer.StatusCode == http.StatusTemporaryRedirect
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
