// Package s3 keeps an archive in Amazon S3 or on a compatible server. A program that does not import it links no S3 client.
//
//	store, err := s3.Open("s3://bucket/app?endpoint=https://s3.example.com")
//
// The server must honor conditional writes (If-None-Match). The credentials need s3:GetObject, s3:PutObject,
// s3:DeleteObject and s3:ListBucket. They come from the first of these that is set up:
//
//  1. the keys in [Config];
//  2. AWS_ACCESS_KEY_ID, AWS_SECRET_ACCESS_KEY and AWS_SESSION_TOKEN;
//  3. the profile AWS_PROFILE, or "default", in ~/.aws/credentials or AWS_SHARED_CREDENTIALS_FILE;
//  4. the role of a web identity, a container or, unless AWS_EC2_METADATA_DISABLED is true, the virtual machine.
//
// A changed credentials file takes effect within a minute.
package s3

import (
	"bytes"
	"context"
	"crypto/md5"
	"crypto/sha256"
	"encoding/base64"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net/http"
	"strings"
	"time"

	"github.com/minio/minio-go/v7"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/archive"
)

// The errors of a store that is set up wrongly. Retrying does not help.
var (
	// ErrCredentials reports that there are no credentials, or that the server refuses them or the operation.
	// It matches [fs.ErrPermission].
	ErrCredentials = fmt.Errorf("%w: the S3 credentials are missing or refused", fs.ErrPermission)
	// ErrNoBucket reports that the bucket does not exist, or is in another region. It matches [copycat.ErrConfig].
	ErrNoBucket = fmt.Errorf("%w: no such S3 bucket", copycat.ErrConfig)
)

const (
	// attempts is low because the archiver retries, and reports the failures meanwhile.
	attempts = 3
	// requestTimeout ends a transfer that has stalled. It lets 16 MiB pass at 56 kB/s.
	requestTimeout = 5 * time.Minute
	// idleTimeout ends the goroutines of a store that is no longer used, since it has no Close.
	idleTimeout = 10 * time.Second
	pageSize    = 1000
)

type store struct {
	client *minio.Core
	keys   *provider
	bucket string
	prefix string // empty, or ends with a slash
}

// String returns the location without its parameters.
func (s *store) String() string { return strings.TrimSuffix("s3://"+s.bucket+"/"+s.prefix, "/") }

// Create sends the two checksums that every server knows, and none of the newer checksum headers.
func (s *store) Create(ctx context.Context, name string, data []byte) error {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	options := minio.PutObjectOptions{DisableMultipart: true, DisableContentSha256: true}
	options.SetMatchETagExcept("*")
	short, long := md5.Sum(data), sha256.Sum256(data)
	for attempt := 1; ; attempt++ {
		_, err := s.client.PutObject(ctx, s.bucket, s.prefix+name, bytes.NewReader(data), int64(len(data)),
			base64.StdEncoding.EncodeToString(short[:]), hex.EncodeToString(long[:]), options)
		// A conflict means that another write of the name is in flight, and may still fail.
		if minio.ToErrorResponse(err).StatusCode != http.StatusConflict || attempt == attempts {
			return s.explain("create", name, err)
		}
	}
}

func (s *store) Read(ctx context.Context, name string) ([]byte, error) {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	body, info, _, err := s.client.GetObject(ctx, s.bucket, s.prefix+name, minio.GetObjectOptions{})
	if err != nil {
		return nil, s.explain("read", name, err)
	}
	defer func() { _ = body.Close() }() // it was only read
	if info.Size > archive.MaxObjectSize {
		return nil, s.explain("read", name, archive.ErrObjectTooLarge)
	}
	data := bytes.NewBuffer(make([]byte, 0, max(info.Size, 0)+bytes.MinRead))
	if _, err := data.ReadFrom(io.LimitReader(body, archive.MaxObjectSize+1)); err != nil {
		return nil, s.explain("read", name, err)
	}
	if data.Len() > archive.MaxObjectSize { // the server had not announced a size
		return nil, s.explain("read", name, archive.ErrObjectTooLarge)
	}
	return data.Bytes(), nil
}

func (s *store) List(ctx context.Context, prefix, after string) (names []string, _ error) {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	options := minio.ListObjectsOptions{Prefix: s.prefix + prefix, Recursive: true, MaxKeys: pageSize, FetchOwner: new(false)}
	if after != "" && after >= prefix {
		options.StartAfter = s.prefix + after
	}
	for object := range s.client.ListObjectsIter(ctx, s.bucket, options) {
		if object.Err != nil {
			return nil, s.explain("list", prefix, object.Err)
		}
		if !strings.HasPrefix(object.Key, options.Prefix) { // SeaweedFS ignores the prefix if StartAfter lies beyond it
			continue
		}
		// Consoles create empty objects that stand for folders.
		if name := strings.TrimPrefix(object.Key, s.prefix); name > after && !strings.HasSuffix(name, "/") {
			names = append(names, name)
		}
		if len(names) == pageSize {
			break
		}
	}
	if err := ctx.Err(); err != nil { // the iterator ends silently
		return nil, s.explain("list", prefix, err)
	}
	return names, nil
}

func (s *store) Delete(ctx context.Context, name string) error {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	err := s.explain("delete", name, s.client.RemoveObject(ctx, s.bucket, s.prefix+name, minio.RemoveObjectOptions{}))
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return err
}

// explain names the operation, and turns a server's answer into one of the documented errors.
func (s *store) explain(op, name string, err error) error {
	if err == nil {
		return nil
	}
	if answer, ok := errors.AsType[minio.ErrorResponse](err); ok {
		said := fmt.Sprintf("the server answers %.300q", s.keys.redact(answer.Code+": "+answer.Message))
		switch status := answer.StatusCode; {
		case answer.Code == minio.NoSuchBucket:
			err = fmt.Errorf("%w: create the bucket %q, or correct its name or the endpoint", ErrNoBucket, s.bucket)
		case answer.Code == minio.NoSuchKey && op != "create":
			err = fs.ErrNotExist
		case status == http.StatusPreconditionFailed:
			err = fs.ErrExist
		case status == http.StatusMovedPermanently || answer.Code == minio.AuthorizationHeaderMalformed || answer.Code == minio.InvalidRegion:
			err = fmt.Errorf("%w in this region: %s", ErrNoBucket, said)
		case status == http.StatusForbidden || status == http.StatusUnauthorized || strings.HasSuffix(answer.Code, "Token"):
			err = fmt.Errorf("%w: %s", ErrCredentials, said)
		case status == http.StatusNotImplemented && op == "create":
			err = fmt.Errorf("%w: the archive needs conditional writes (If-None-Match), and %s", copycat.ErrConfig, said)
		default:
			err = errors.New(said)
		}
	}
	return fmt.Errorf("%s %s/%s: %w", op, s, name, err)
}
