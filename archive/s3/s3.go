// Package s3 keeps an archive in Amazon S3 or on a compatible server. A program that does not import it links no S3 client.
//
//	store, err := s3.Open("s3://bucket/app?endpoint=https://s3.example.com")
//
// The server must honor conditional writes (If-None-Match). The credentials need s3:GetObject, s3:PutObject,
// s3:DeleteObject, s3:ListBucket and, if no region is set, s3:GetBucketLocation. They come from the first of these that is set up:
//
//  1. the keys in [Config];
//  2. AWS_ACCESS_KEY_ID, AWS_SECRET_ACCESS_KEY and AWS_SESSION_TOKEN;
//  3. the web identity in AWS_WEB_IDENTITY_TOKEN_FILE and AWS_ROLE_ARN;
//  4. the profile AWS_PROFILE, or "default", in ~/.aws/credentials and ~/.aws/config, with keys, a role, SSO or a process;
//  5. the role of the container or, unless AWS_EC2_METADATA_DISABLED is true, the virtual machine.
//
// AWS's SDK for Go reads these settings, and its rules apply. Temporary keys are renewed before they expire, and stay
// in use while that fails. A changed or late file takes effect within a minute. docs/operations/s3.md is the manual.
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
	"sync/atomic"
	"time"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/credentials"

	"github.com/copycat-replication/copycat"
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
	connection atomic.Pointer[connection]
	network    network
	keys       *keyCache
	sources    *sources
	bucket     string
	prefix     string // empty, or ends with a slash
}

// String returns the location without its parameters.
func (s *store) String() string { return strings.TrimSuffix("s3://"+s.bucket+"/"+s.prefix, "/") }

// fetchKeys returns new keys. If the profile has appeared only now, its endpoint and region take effect with them.
func (s *store) fetchKeys(ctx context.Context, hasValidKeys bool) (credentials.Value, error) {
	set := readSettings()
	if set.hasProfile && !s.connection.Load().settings.hasProfile {
		next, err := s.connect(set, nil)
		if err != nil {
			return credentials.Value{}, fmt.Errorf("%w: %s", copycat.ErrConfig, err.Error()) // a missing CA file is no missing object
		}
		s.connection.Store(next)
	}
	return s.sources.fetch(ctx, set, hasValidKeys)
}

// call makes a request once there are keys to sign it with. If the server rejects them and their source has new
// ones, it repeats the request once. So a rotation that revokes the old keys at once fails no call.
// It also repeats a request whose region the server has corrected.
func (s *store) call(ctx context.Context, op, name string, request func(context.Context, *connection) error) error {
	ctx, cancel := context.WithTimeout(countStalls(ctx), requestTimeout)
	defer cancel()
	if err := s.keys.ensure(ctx); err != nil {
		return s.explain(op, name, err)
	}
	used, client := s.keys.keys(), s.connection.Load()
	err := request(ctx, client)
	if s.followRegion(client, err) {
		err = request(ctx, s.connection.Load())
	}
	if rejectsKeys(err) {
		switch replaced, failure := s.keys.replace(ctx, used); {
		case failure != nil:
			err = failure
		case replaced:
			err = request(ctx, s.connection.Load())
		}
	}
	return s.explain(op, name, err)
}

// Create sends the two checksums that every server knows, and none of the newer checksum headers.
func (s *store) Create(ctx context.Context, name string, data []byte) error {
	options := minio.PutObjectOptions{DisableMultipart: true, DisableContentSha256: true}
	options.SetMatchETagExcept("*")
	short, long := md5.Sum(data), sha256.Sum256(data)
	return s.call(ctx, "create", name, func(ctx context.Context, client *connection) error {
		for attempt := 1; ; attempt++ {
			_, err := client.PutObject(ctx, s.bucket, s.prefix+name, bytes.NewReader(data), int64(len(data)),
				base64.StdEncoding.EncodeToString(short[:]), hex.EncodeToString(long[:]), options)
			// A conflict means that another write of the name is in flight, and may still fail.
			if minio.ToErrorResponse(err).StatusCode != http.StatusConflict || attempt == attempts {
				return err
			}
		}
	})
}

func (s *store) Read(ctx context.Context, name string) (data []byte, _ error) {
	err := s.call(ctx, "read", name, func(ctx context.Context, client *connection) (err error) {
		data, err = s.read(ctx, client, name)
		return err
	})
	return data, err
}

func (s *store) read(ctx context.Context, client *connection, name string) ([]byte, error) {
	body, info, _, err := client.GetObject(ctx, s.bucket, s.prefix+name, minio.GetObjectOptions{})
	if err != nil {
		return nil, err
	}
	defer func() { _ = body.Close() }() // it was only read
	if info.Size > archive.MaxObjectSize {
		return nil, archive.ErrObjectTooLarge
	}
	data := bytes.NewBuffer(make([]byte, 0, max(info.Size, 0)+bytes.MinRead))
	if _, err := data.ReadFrom(io.LimitReader(body, archive.MaxObjectSize+1)); err != nil {
		return nil, err
	}
	if data.Len() > archive.MaxObjectSize { // the server had not announced a size
		return nil, archive.ErrObjectTooLarge
	}
	return data.Bytes(), nil
}

func (s *store) List(ctx context.Context, prefix, after string) (names []string, _ error) {
	err := s.call(ctx, "list", prefix, func(ctx context.Context, client *connection) (err error) {
		names, err = s.list(ctx, client, prefix, after)
		return err
	})
	return names, err
}

func (s *store) list(ctx context.Context, client *connection, prefix, after string) (names []string, _ error) {
	options := minio.ListObjectsOptions{Prefix: s.prefix + prefix, Recursive: true, MaxKeys: pageSize, FetchOwner: new(false)}
	if after != "" && after >= prefix {
		options.StartAfter = s.prefix + after
	}
	for object := range client.ListObjectsIter(ctx, s.bucket, options) {
		if object.Err != nil {
			return nil, object.Err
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
		return nil, err
	}
	return names, nil
}

func (s *store) Delete(ctx context.Context, name string) error {
	err := s.call(ctx, "delete", name, func(ctx context.Context, client *connection) error {
		return client.RemoveObject(ctx, s.bucket, s.prefix+name, minio.RemoveObjectOptions{})
	})
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return err
}
