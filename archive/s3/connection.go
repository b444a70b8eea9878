package s3

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"strings"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/credentials"
	"github.com/aws/aws-sdk-go-v2/service/s3"
)

// globalRegion is the SDK's name for globalHost.
const globalRegion = "aws-global"

// connection says where requests go. It never changes; the store replaces it.
type connection struct {
	options  s3.Options // without a region and keys
	settings settings
	server   *server // nil leaves the host to the SDK, which derives it from the region
	region   string  // empty until the server has been asked
	// guessed says that no setting has fixed the region, so the server may correct it.
	guessed bool
}

// connect sends no request.
func (s *store) connect(set settings) (*connection, error) {
	config := s.sources.config
	c := &connection{settings: set, region: cmp.Or(config.Region, set.env.Region)}
	if given := cmp.Or(config.Endpoint, set.endpoint("S3")); given != "" {
		endpoint, ok := parseEndpoint(given)
		if !ok || strings.Trim(endpoint.Path, "/") != "" {
			return nil, errors.New("write the endpoint as https://HOST[:PORT] or http://HOST[:PORT]")
		}
		c.server = newServer(endpoint, config)
		c.region = cmp.Or(c.region, regionOf(endpoint))
	}
	// A profile serves many programs, so its region need not be the bucket's.
	if c.guessed = c.region == ""; c.guessed {
		c.region = set.profile.Region
	}
	transport, err := newTransport(false, cmp.Or(config.CAFile, set.caBundle()))
	if err != nil {
		return nil, fmt.Errorf("the CA file: %w", err)
	}
	c.options = clientOptions(watchStalls(s.network(transport)))
	c.options.UsePathStyle = aws.ToBool(config.PathStyle)
	if set.usesDualStack() {
		c.options.EndpointOptions.UseDualStackEndpoint = aws.DualStackEndpointStateEnabled
	}
	if set.usesFIPS() && c.server == nil {
		c.options.EndpointOptions.UseFIPSEndpoint = aws.FIPSEndpointStateEnabled
		c.region = cmp.Or(c.region, defaultRegion) // the global host has no FIPS variant
	}
	return c, nil
}

// client returns a client for one call. A lasting client would cache the keys, and hide their replacement.
func (c *connection) client(keys aws.Credentials) *s3.Client {
	options := c.options
	options.Credentials = credentials.NewStaticCredentialsProvider(keys.AccessKeyID, keys.SecretAccessKey, keys.SessionToken)
	options.Region = cmp.Or(c.region, globalRegion)
	if c.server != nil {
		options.Region = defaultRegion // the SDK accepts only host names here, but a private server's region is any text
		options.EndpointResolverV2 = fixedEndpoint{*c.server, cmp.Or(c.region, defaultRegion)}
	}
	return s3.New(options)
}

// locate returns the store's connection, after asking the server for the bucket's region if that is unknown.
func (s *store) locate(ctx context.Context, keys aws.Credentials) (*connection, error) {
	c := s.connection.Load()
	if c.region != "" {
		return c, nil
	}
	located := *c
	location, err := c.client(keys).GetBucketLocation(ctx, &s3.GetBucketLocationInput{Bucket: &s.bucket})
	switch refused := responseOf(err); {
	case err == nil && location.LocationConstraint == "EU": // the oldest buckets in Ireland
		located.region = "eu-west-1"
	case err == nil:
		located.region = strings.TrimSpace(string(location.LocationConstraint))
	case refused.isWrongRegion() || refused.Code == "AccessDenied" || refused.Code == "NotImplemented":
		located.region = refused.Region
	case refused.status == http.StatusNotFound: // even without a code, this cannot mean a missing object
		return c, errorResponse{Code: "NoSuchBucket", status: refused.status}
	default:
		return c, err
	}
	located.region = cmp.Or(located.region, defaultRegion)
	s.connection.CompareAndSwap(c, &located)
	return &located, nil
}

// followRegion replaces a connection whose guess the server has turned down, and reports whether it has done so.
func (s *store) followRegion(used *connection, err error) bool {
	refused := responseOf(err)
	namesAnother := refused.Code == "AccessDenied" && refused.Region != "" && refused.Region != used.region
	// The global host does not serve newer regions or names with dots, so it is used only until the server objects.
	isGlobal := used.server != nil && used.server.isGlobal
	mayMove := used.guessed || isGlobal
	if !mayMove || (!refused.isWrongRegion() && !namesAnother) {
		return false
	}
	next := *used
	if used.guessed {
		next.region = refused.Region
	}
	if isGlobal {
		next.server = nil
	}
	s.connection.CompareAndSwap(used, &next)
	return true
}
