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
//  4. the profile AWS_PROFILE, or "default", in ~/.aws/credentials and ~/.aws/config, with keys, a role, SSO,
//     a session of aws login, or a process;
//  5. the role of the container or, unless AWS_EC2_METADATA_DISABLED is true, the virtual machine.
//
// AWS's SDK for Go reads these settings, and its rules apply. Temporary keys are renewed before they expire, and stay
// in use while that fails. A changed or late file takes effect within a minute. docs/operations/s3.md is the manual.
package s3

import (
	"bytes"
	"context"
	"crypto/md5"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net/url"
	"strings"
	"sync/atomic"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/aws-sdk-go-v2/service/s3/types"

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
func (s *store) fetchKeys(ctx context.Context, hasValidKeys bool) (aws.Credentials, error) {
	set := readSettings()
	if set.hasProfile && !s.connection.Load().settings.hasProfile {
		next, err := s.connect(set)
		if err != nil {
			return aws.Credentials{}, fmt.Errorf("%w: %s", copycat.ErrConfig, err.Error()) // a missing CA file is no missing object
		}
		s.connection.Store(next)
	}
	return s.sources.fetch(ctx, set, hasValidKeys)
}

// call makes a request once there are keys to sign it with. If the server rejects them and their source has new
// ones, it repeats the request once. So a rotation that revokes the old keys at once fails no call.
func (s *store) call(ctx context.Context, op, name string, request func(context.Context, *s3.Client) error) error {
	ctx, cancel := context.WithTimeout(countStalls(ctx), requestTimeout)
	defer cancel()
	if err := s.keys.ensure(ctx); err != nil {
		return s.explain(op, name, err)
	}
	used := s.keys.keys()
	err := s.send(ctx, used, request)
	if rejectsKeys(err) {
		switch replaced, failure := s.keys.replace(ctx, used); {
		case failure != nil:
			err = failure
		case replaced:
			err = s.send(ctx, s.keys.keys(), request)
		}
	}
	return s.explain(op, name, err)
}

// send makes a request in the bucket's region. It repeats the request once if the server corrects the region.
func (s *store) send(ctx context.Context, keys aws.Credentials, request func(context.Context, *s3.Client) error) error {
	for corrected := false; ; corrected = true {
		c, err := s.locate(ctx, keys)
		if err != nil {
			return err
		}
		if err = request(ctx, c.client(keys)); corrected || !s.followRegion(c, err) {
			return err
		}
	}
}

// Create sends the two checksums that every server knows, MD5 and the signature's SHA-256, and none of the newer ones.
func (s *store) Create(ctx context.Context, name string, data []byte) error {
	sum := md5.Sum(data)
	return s.call(ctx, "create", name, func(ctx context.Context, client *s3.Client) error {
		_, err := client.PutObject(ctx, &s3.PutObjectInput{
			Bucket: &s.bucket, Key: new(s.prefix + name), Body: bytes.NewReader(data),
			IfNoneMatch: new("*"), ContentMD5: new(base64.StdEncoding.EncodeToString(sum[:])),
		})
		return err
	})
}

func (s *store) Read(ctx context.Context, name string) (data []byte, _ error) {
	err := s.call(ctx, "read", name, func(ctx context.Context, client *s3.Client) (err error) {
		data, err = s.read(ctx, client, name)
		return err
	})
	return data, err
}

func (s *store) read(ctx context.Context, client *s3.Client, name string) ([]byte, error) {
	object, err := client.GetObject(ctx, &s3.GetObjectInput{Bucket: &s.bucket, Key: new(s.prefix + name)})
	if err != nil {
		return nil, err
	}
	body, size := object.Body, aws.ToInt64(object.ContentLength)
	defer func() { _ = body.Close() }() // it was only read
	if size > archive.MaxObjectSize {
		return nil, archive.ErrObjectTooLarge
	}
	data := bytes.NewBuffer(make([]byte, 0, max(size, 0)+bytes.MinRead))
	if _, err := data.ReadFrom(io.LimitReader(body, archive.MaxObjectSize+1)); err != nil {
		return nil, err
	}
	if data.Len() > archive.MaxObjectSize { // the server had not announced a size
		return nil, archive.ErrObjectTooLarge
	}
	return data.Bytes(), nil
}

func (s *store) List(ctx context.Context, prefix, after string) (names []string, _ error) {
	err := s.call(ctx, "list", prefix, func(ctx context.Context, client *s3.Client) (err error) {
		names, err = s.list(ctx, client, prefix, after)
		return err
	})
	return names, err
}

func (s *store) list(ctx context.Context, client *s3.Client, prefix, after string) (names []string, _ error) {
	input := &s3.ListObjectsV2Input{
		Bucket: &s.bucket, Prefix: new(s.prefix + prefix), MaxKeys: new(int32(pageSize)),
		EncodingType: types.EncodingTypeUrl, // XML cannot carry every key
	}
	if after != "" && after >= prefix {
		input.StartAfter = new(s.prefix + after)
	}
	for {
		page, err := client.ListObjectsV2(ctx, input)
		if err != nil {
			return nil, err
		}
		for _, object := range page.Contents {
			key := aws.ToString(object.Key)
			if page.EncodingType == types.EncodingTypeUrl {
				if key, err = url.QueryUnescape(key); err != nil {
					return nil, err
				}
			}
			if !strings.HasPrefix(key, *input.Prefix) { // SeaweedFS ignores the prefix if StartAfter lies beyond it
				continue
			}
			// Consoles create empty objects that stand for folders.
			if name := strings.TrimPrefix(key, s.prefix); name > after && !strings.HasSuffix(name, "/") {
				names = append(names, name)
			}
			if len(names) == pageSize {
				return names, nil
			}
		}
		// The SDK takes an empty body for an empty listing, and its paginator a missing token for the end.
		isBlank := page.IsTruncated == nil && page.Name == nil && len(page.Contents) == 0
		isTruncated := aws.ToBool(page.IsTruncated)
		if isBlank || (isTruncated && aws.ToString(page.NextContinuationToken) == "") {
			return nil, errors.New("the server's listing is incomplete")
		}
		if !isTruncated {
			return names, nil
		}
		input.ContinuationToken = page.NextContinuationToken
	}
}

func (s *store) Delete(ctx context.Context, name string) error {
	err := s.call(ctx, "delete", name, func(ctx context.Context, client *s3.Client) error {
		_, err := client.DeleteObject(ctx, &s3.DeleteObjectInput{Bucket: &s.bucket, Key: new(s.prefix + name)})
		return err
	})
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return err
}
