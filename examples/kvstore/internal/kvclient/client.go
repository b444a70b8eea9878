// Package kvclient calls kvstore's HTTP interface and fails over between servers.
package kvclient

import (
	"bytes"
	"cmp"
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptrace"
	"net/url"
	"strconv"
	"sync/atomic"
	"time"

	"github.com/copycat-replication/copycat/examples/kvstore/internal/api"
)

const (
	attemptTimeout = 7 * time.Second // a little more than a server's default
	retryPause     = 100 * time.Millisecond
)

// errNotSent marks an attempt that never had a connection.
var errNotSent = errors.New("cannot connect")

// Client sends each request to one server after another until one decides it, the context ends,
// or none accepts a connection. It is safe for concurrent use.
type Client struct {
	Servers []string // base URLs, at least one
	Token   string

	current atomic.Int64 // the server to try first
}

// Put sets a key to a JSON value. A ttl of 0 means none.
func (c *Client) Put(ctx context.Context, key string, value []byte, ttl time.Duration) (api.Written, error) {
	path := api.KeysPath + url.PathEscape(key)
	if ttl != 0 {
		path += "?ttl=" + url.QueryEscape(ttl.String())
	}
	return call[api.Written](ctx, c, "PUT", path, value)
}

// Get reads a key. An empty consistency means linearizable.
func (c *Client) Get(ctx context.Context, key, consistency string) (api.Found, error) {
	return call[api.Found](ctx, c, "GET", api.KeysPath+url.PathEscape(key)+"?consistency="+url.QueryEscape(consistency), nil)
}

// Delete removes a key.
func (c *Client) Delete(ctx context.Context, key string) (api.Written, error) {
	return call[api.Written](ctx, c, "DELETE", api.KeysPath+url.PathEscape(key), nil)
}

// Status describes the shards.
func (c *Client) Status(ctx context.Context) (api.Status, error) {
	return call[api.Status](ctx, c, "GET", "/v1/shards", nil)
}

// Grow raises the number of shards and waits until the keys have moved.
func (c *Client) Grow(ctx context.Context, shards int) (api.Status, error) {
	return call[api.Status](ctx, c, "PUT", "/v1/shards?count="+strconv.Itoa(shards), nil)
}

// Health returns nil if the raft groups on one server are fully replicated.
func (c *Client) Health(ctx context.Context, server string) error {
	_, err := attempt[struct{}](ctx, c, attemptTimeout, "GET", server+"/v1/health", http.Header{}, nil)
	return err
}

// Leave retires one server.
func (c *Client) Leave(ctx context.Context, server string) error {
	_, err := attempt[struct{}](ctx, c, api.LeaveTimeout+attemptTimeout, "POST", server+"/v1/leave", http.Header{}, nil)
	return err
}

// call gives all attempts one Idempotency-Key, so a write applies once however many servers receive it.
func call[M api.Message](ctx context.Context, c *Client, method, path string, body []byte) (m M, err error) {
	header, maybe := http.Header{"Idempotency-Key": {rand.Text()}}, false
	err = c.failOver(ctx, func(server string) error {
		m, err = attempt[M](ctx, c, attemptTimeout, method, server+path, header.Clone(), body)
		e, answered := errors.AsType[*api.Error](err)
		maybe = maybe || !errors.Is(err, errNotSent) && (!answered || e.Outcome == api.Unknown)
		return err
	})
	if method != "GET" && maybe && isTemporary(err) {
		err = &api.Error{Status: http.StatusServiceUnavailable, Message: "the write is unconfirmed and may have happened: " + err.Error(), Outcome: api.Unknown}
	}
	return m, err
}

func (c *Client) failOver(ctx context.Context, try func(server string) error) error {
	var answer error // says more than the timeout of the last attempt
	for i, down := int(c.current.Load()), 0; ; {
		err := try(c.Servers[i])
		if !isTemporary(err) {
			return err
		}
		if _, ok := errors.AsType[*api.Error](err); ok {
			answer = err
		}
		i = (i + 1) % len(c.Servers)
		c.current.Store(int64(i))
		if errors.Is(err, errNotSent) && ctx.Err() == nil {
			if down++; down == len(c.Servers) {
				return fmt.Errorf("no server is reachable: %w", err)
			}
			continue
		}
		down = 0
		select {
		case <-ctx.Done():
			return cmp.Or(answer, err)
		case <-time.After(retryPause):
		}
	}
}

func isTemporary(err error) bool {
	e, answered := errors.AsType[*api.Error](err)
	return err != nil && (!answered || e.Status >= http.StatusInternalServerError)
}

func attempt[M api.Message](ctx context.Context, c *Client, timeout time.Duration, method, url string, header http.Header, body []byte) (m M, err error) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	response, err := c.open(ctx, method, url, header, body)
	if err != nil {
		return m, err
	}
	defer func() { _ = response.Body.Close() }()
	err = json.NewDecoder(response.Body).Decode(&m)
	return m, err
}

// open sends one request. Any status but 200 is an *api.Error.
func (c *Client) open(ctx context.Context, method, url string, header http.Header, body []byte) (*http.Response, error) {
	var connected atomic.Bool // a dial error alone proves nothing: net/http may have tried an idle connection first
	ctx = httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{GotConn: func(httptrace.GotConnInfo) { connected.Store(true) }})
	request, err := http.NewRequestWithContext(ctx, method, url, bytes.NewReader(body))
	if err != nil {
		return nil, &api.Error{Status: http.StatusBadRequest, Message: err.Error()}
	}
	if request.Header = header; c.Token != "" {
		header.Set("Authorization", "Bearer "+c.Token)
	}
	response, err := http.DefaultClient.Do(request)
	if err != nil && !connected.Load() {
		return nil, fmt.Errorf("%w: %w", errNotSent, err)
	}
	if err != nil || response.StatusCode == http.StatusOK {
		return response, err
	}
	defer func() { _ = response.Body.Close() }()
	e := &api.Error{Status: response.StatusCode, Message: response.Status}
	if json.NewDecoder(response.Body).Decode(e) != nil || e.Outcome == "" && isTemporary(e) {
		e.Outcome = api.Unknown // a proxy answered
	}
	return nil, e
}
