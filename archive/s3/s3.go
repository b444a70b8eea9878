// Package s3 keeps an archive in Amazon S3 or on a compatible server. A program that does not import it links no S3 client.
//
//	store, err := s3.Open("s3://bucket/app?endpoint=https://s3.example.com")
//
// The server must honor conditional writes (If-None-Match). The credentials need s3:GetObject, s3:PutObject,
// s3:DeleteObject and s3:ListBucket. They come from the first of these that is set up:
//
//  1. the keys in [Config];
//  2. AWS_ACCESS_KEY_ID, AWS_SECRET_ACCESS_KEY and AWS_SESSION_TOKEN;
//  3. the profile AWS_PROFILE, or "default", in ~/.aws/credentials and ~/.aws/config, with keys, a role, SSO or a process;
//  4. the role of a web identity, a container or, unless AWS_EC2_METADATA_DISABLED is true, the virtual machine.
//
// A source that is set up and cannot be used is an error that names it. Temporary keys are renewed before they
// expire, and a changed credentials file takes effect within a minute. docs/operations/s3.md is the manual.
package s3

import (
	"bytes"
	"context"
	"crypto/md5"
	"crypto/sha256"
	"encoding/base64"
	"encoding/hex"
	"errors"
	"io"
	"io/fs"
	"net/http"
	"strings"
	"time"

	"github.com/minio/minio-go/v7"

	"github.com/copycat-replication/copycat/archive"
)

const (
	// attempts is low because the archiver retries, and reports the failures meanwhile.
	attempts = 3
	// requestTimeout bounds a call with all its attempts. It lets 16 MiB pass at 56 kB/s.
	requestTimeout = 5 * time.Minute
	pageSize       = 1000
)

type store struct {
	client  *minio.Core
	keys    *keyCache
	sources *sources
	bucket  string
	prefix  string // empty, or ends with a slash
}

// String returns the location without its parameters.
func (s *store) String() string { return strings.TrimSuffix("s3://"+s.bucket+"/"+s.prefix, "/") }

// begin returns the context of one call, once there are keys to sign it with. The caller must call cancel.
func (s *store) begin(ctx context.Context) (_ context.Context, cancel context.CancelFunc, _ error) {
	ctx, cancel = context.WithTimeout(countStalls(ctx), requestTimeout)
	return ctx, cancel, s.keys.ensure(ctx)
}

// Create sends the two checksums that every server knows, and none of the newer checksum headers.
func (s *store) Create(ctx context.Context, name string, data []byte) error {
	ctx, cancel, err := s.begin(ctx)
	defer cancel()
	if err != nil {
		return s.explain("create", name, err)
	}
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
	ctx, cancel, err := s.begin(ctx)
	defer cancel()
	if err != nil {
		return nil, s.explain("read", name, err)
	}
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
	ctx, cancel, err := s.begin(ctx)
	defer cancel()
	if err != nil {
		return nil, s.explain("list", prefix, err)
	}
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
	ctx, cancel, err := s.begin(ctx)
	defer cancel()
	if err != nil {
		return s.explain("delete", name, err)
	}
	err = s.explain("delete", name, s.client.RemoveObject(ctx, s.bucket, s.prefix+name, minio.RemoveObjectOptions{}))
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return err
}
