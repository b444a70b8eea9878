package s3

import (
	"cmp"
	"crypto/x509"
	"fmt"
	"io/fs"
	"net/http"
	"net/url"
	"os"
	"strconv"
	"strings"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/credentials"
	"github.com/minio/minio-go/v7/pkg/s3utils"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/archive"
)

// Config says where an archive is. Only Bucket is required.
type Config struct {
	Bucket string
	// Prefix is the archive's folder in the bucket, such as "app" or "prod/app".
	Prefix string
	// Endpoint is the URL of a compatible server. Default: AWS_ENDPOINT_URL_S3, then AWS_ENDPOINT_URL, then AWS itself.
	Endpoint string
	// Region defaults to AWS_REGION, then AWS_DEFAULT_REGION. Without one, the store asks the server.
	Region string
	// PathStyle says whether the bucket is part of the path or of the host name. By default it is part of the
	// host name only for AWS and the providers that require that.
	PathStyle *bool
	// CAFile has the PEM certificates that replace the system's for the server. Default: AWS_CA_BUNDLE.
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
func New(c Config) (archive.Store, error) {
	if err := s3utils.CheckValidBucketName(c.Bucket); err != nil {
		return nil, fmt.Errorf("%w: %w", copycat.ErrConfig, err)
	}
	if (c.AccessKeyID == "") != (c.SecretAccessKey == "") {
		return nil, fmt.Errorf("%w: set both AccessKeyID and SecretAccessKey, or neither", copycat.ErrConfig)
	}
	s := &store{bucket: c.Bucket, keys: newProvider(c)}
	if prefix := strings.Trim(c.Prefix, "/"); prefix != "" {
		if !fs.ValidPath(prefix) || prefix == "." {
			return nil, fmt.Errorf("%w: a part of the prefix is empty, or only one or two dots", copycat.ErrConfig)
		}
		s.prefix = prefix + "/"
	}
	endpoint, err := c.endpoint()
	if err != nil {
		return nil, err
	}
	options := &minio.Options{
		Creds: credentials.New(s.keys), Secure: endpoint.Scheme == "https", MaxRetries: attempts,
		Region: cmp.Or(c.Region, os.Getenv("AWS_REGION"), os.Getenv("AWS_DEFAULT_REGION")),
	}
	if c.PathStyle != nil {
		options.BucketLookup = minio.BucketLookupDNS
		if *c.PathStyle {
			options.BucketLookup = minio.BucketLookupPath
		}
	}
	if options.Transport, err = c.transport(); err != nil {
		return nil, fmt.Errorf("%w: the CA file: %w", copycat.ErrConfig, err)
	}
	if s.client, err = minio.NewCore(endpoint.Host, options); err != nil {
		return nil, fmt.Errorf("%w: %w", copycat.ErrConfig, err)
	}
	return s, nil
}

func (c *Config) endpoint() (*url.URL, error) {
	text := cmp.Or(c.Endpoint, os.Getenv("AWS_ENDPOINT_URL_S3"), os.Getenv("AWS_ENDPOINT_URL"), "s3.amazonaws.com")
	if !strings.Contains(text, "://") {
		text = "https://" + text
	}
	u, err := url.Parse(text)
	if err != nil || u.Scheme != "https" && u.Scheme != "http" || u.Host == "" || u.User != nil || strings.Trim(u.Path, "/") != "" || u.RawQuery != "" {
		return nil, fmt.Errorf("%w: write the endpoint as https://HOST[:PORT] or http://HOST[:PORT]", copycat.ErrConfig)
	}
	return u, nil
}

func (c *Config) transport() (*http.Transport, error) {
	t, err := minio.DefaultTransport(true)
	if err != nil {
		return nil, err
	}
	t.IdleConnTimeout = idleTimeout
	file := cmp.Or(c.CAFile, os.Getenv("AWS_CA_BUNDLE"))
	if file == "" {
		return t, nil
	}
	pem, err := os.ReadFile(file)
	if err != nil {
		return nil, err
	}
	t.TLSClientConfig.RootCAs = x509.NewCertPool()
	if !t.TLSClientConfig.RootCAs.AppendCertsFromPEM(pem) {
		return nil, fmt.Errorf("%s has no PEM certificate", file)
	}
	return t, nil
}
