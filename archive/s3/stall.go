package s3

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"sync"
	"sync/atomic"
	"time"
)

const (
	// An attempt is given up after stallTimeout without progress, so that the next one still fits into the archiver's
	// 30 s. Each stall of a call multiplies its timeout by stallGrowth, so that a server that is merely slow gets its time.
	stallTimeout = 5 * time.Second
	stallGrowth  = 3
	// Each drainRate bytes of an upload add a second, because the kernel's buffer hides their progress.
	drainRate = 512 << 10
)

type stallsKey struct{}

// countStalls returns the context for all attempts of one call.
func countStalls(ctx context.Context) context.Context {
	return context.WithValue(ctx, stallsKey{}, new(atomic.Int32))
}

// watchStalls ends an attempt in which no byte moves. The SDK then tries again, on another connection.
func watchStalls(next http.RoundTripper) http.RoundTripper {
	return roundTripper(func(request *http.Request) (*http.Response, error) {
		a := newAttempt(request)
		request = request.WithContext(a.ctx)
		if request.Body != nil {
			request.Body = &upload{request.Body, a}
		}
		response, err := next.RoundTrip(request)
		if err != nil {
			defer a.end()
			return nil, a.explain(err)
		}
		a.progress()
		response.Body = &download{response.Body, a}
		return response, nil
	})
}

// attempt is one request and its response.
type attempt struct {
	ctx     context.Context
	cancel  context.CancelFunc
	timeout time.Duration
	timer   *time.Timer
	stalled atomic.Bool

	mu    sync.Mutex // held while the request's body is read
	ended bool
}

func newAttempt(request *http.Request) *attempt {
	stalls, counted := request.Context().Value(stallsKey{}).(*atomic.Int32)
	if !counted {
		stalls = new(atomic.Int32)
	}
	a := &attempt{timeout: stallTimeout + time.Duration(max(request.ContentLength, 0)/drainRate)*time.Second}
	for range stalls.Load() {
		a.timeout = min(a.timeout*stallGrowth, requestTimeout)
	}
	a.ctx, a.cancel = context.WithCancel(request.Context())
	a.timer = time.AfterFunc(a.timeout, func() {
		stalls.Add(1)
		a.stalled.Store(true)
		a.cancel()
	})
	return a
}

func (a *attempt) progress() {
	if a.ctx.Err() == nil {
		a.timer.Reset(a.timeout)
	}
}

func (a *attempt) explain(err error) error {
	if a.stalled.Load() {
		return fmt.Errorf("the request has made no progress for %s", a.timeout)
	}
	return err
}

// end also takes the request's body from net/http, which may still be sending it when the next attempt rewinds it.
func (a *attempt) end() {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.ended = true
	a.cancel()
	a.timer.Stop()
}

type upload struct {
	io.ReadCloser
	attempt *attempt
}

func (u *upload) Read(p []byte) (int, error) {
	u.attempt.mu.Lock()
	defer u.attempt.mu.Unlock()
	if u.attempt.ended {
		return 0, context.Canceled
	}
	u.attempt.progress()
	return u.ReadCloser.Read(p)
}

type download struct {
	io.ReadCloser
	attempt *attempt
}

func (d *download) Read(p []byte) (int, error) {
	n, err := d.ReadCloser.Read(p)
	if err != nil && err != io.EOF {
		return n, d.attempt.explain(err)
	}
	d.attempt.progress()
	return n, err
}

func (d *download) Close() error {
	defer d.attempt.end()
	return d.ReadCloser.Close()
}
