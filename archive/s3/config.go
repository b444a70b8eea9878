package s3

import (
	"cmp"
	"fmt"
	"io/fs"
	"net/url"
	"regexp"
	"strconv"
	"strings"

	"github.com/aws/aws-sdk-go-v2/aws"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/archive"
)

// bucketName is wider than AWS's rule, because old buckets and other servers have such names, as in Ceph's TENANT:BUCKET.
var bucketName = regexp.MustCompile(`^[[:alnum:]][\w.:-]{1,61}[[:alnum:]]$`)

// noBucketName matches misplaced dots and IP addresses.
var noBucketName = regexp.MustCompile(`\.[.-]|-\.|^\d+(\.\d+){3}$`)

// Config says where an archive is. Only Bucket is required.
type Config struct {
	Bucket string
	// Prefix is the archive's folder in the bucket, such as "app" or "prod/app".
	Prefix string
	// Endpoint is the URL of the server, which is used as given. Default: AWS_ENDPOINT_URL_S3, then AWS_ENDPOINT_URL,
	// then the profile's endpoint_url, then AWS itself.
	Endpoint string
	// Region defaults to AWS_REGION, then AWS_DEFAULT_REGION, then the profile's region, which the server may correct.
	// Without one, the store asks the server.
	Region string
	// PathStyle says whether the bucket is part of the path or of the host name. By default it is part of the
	// host name only for AWS and the providers that require that.
	PathStyle *bool
	// CAFile has the PEM certificates that replace the system's for the server. Default: AWS_CA_BUNDLE, then the
	// profile's ca_bundle.
	CAFile string
	// The keys replace the default credentials, which the package comment lists.
	AccessKeyID, SecretAccessKey, SessionToken string
}

// Open returns the store at a location such as s3://bucket/prefix. The query parameters endpoint, region,
// path-style and ca-file set those fields of [Config]. It sends no request. Its error is [copycat.ErrConfig].
func Open(location string) (archive.Store, error) {
	u, err := url.Parse(location)
	if err != nil || u.Scheme != "s3" || u.Host == "" || u.Fragment != "" {
		return nil, fmt.Errorf("%w: write the location as s3://BUCKET/PREFIX", copycat.ErrConfig)
	}
	if u.User != nil {
		return nil, fmt.Errorf("%w: the location must not hold credentials: set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY", copycat.ErrConfig)
	}
	query, err := url.ParseQuery(u.RawQuery)
	if err != nil {
		return nil, fmt.Errorf("%w: write the parameters as ?NAME=VALUE&NAME=VALUE", copycat.ErrConfig)
	}
	c := Config{Bucket: u.Host, Prefix: u.Path}
	for name := range query {
		switch value := query.Get(name); name {
		case "endpoint":
			c.Endpoint = value
		case "region":
			c.Region = value
		case "ca-file":
			c.CAFile = value
		case "path-style":
			on, err := strconv.ParseBool(cmp.Or(value, "true"))
			if err != nil {
				return nil, fmt.Errorf("%w: path-style must be true or false", copycat.ErrConfig)
			}
			c.PathStyle = &on
		default:
			return nil, fmt.Errorf("%w: the parameters are endpoint, region, path-style and ca-file, not %.12q", copycat.ErrConfig, name)
		}
	}
	return New(c)
}

// New returns the store that c describes. It sends no request. Its error is [copycat.ErrConfig].
func New(c Config) (archive.Store, error) { return newStore(c, systemNetwork, nil) }

// newStore sends the requests for S3 to network, and those for credentials to sdkClient unless that is nil.
func newStore(c Config, network network, sdkClient aws.HTTPClient) (archive.Store, error) {
	if !bucketName.MatchString(c.Bucket) || noBucketName.MatchString(c.Bucket) {
		return nil, fmt.Errorf("%w: Bucket name must have 3 to 63 letters, digits, dots or hyphens, and be no IP address", copycat.ErrConfig)
	}
	if (c.AccessKeyID == "") != (c.SecretAccessKey == "") {
		return nil, fmt.Errorf("%w: set both AccessKeyID and SecretAccessKey, or neither", copycat.ErrConfig)
	}
	s := &store{bucket: c.Bucket, network: network, sources: &sources{config: c, client: sdkClient}}
	s.keys = &keyCache{fetch: s.fetchKeys, haveChanged: s.sources.haveChanged}
	if prefix := strings.Trim(c.Prefix, "/"); prefix != "" {
		if !fs.ValidPath(prefix) || prefix == "." {
			return nil, fmt.Errorf("%w: a part of the prefix is empty, or only one or two dots", copycat.ErrConfig)
		}
		s.prefix = prefix + "/"
	}
	first, err := s.connect(readSettings())
	if err != nil {
		return nil, fmt.Errorf("%w: %w", copycat.ErrConfig, err)
	}
	s.connection.Store(first)
	return s, nil
}
