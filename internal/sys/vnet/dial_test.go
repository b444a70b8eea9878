package vnet

import (
	"context"
	"errors"
	"net"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/copycat-replication/copycat/internal/testing/late"
)

// tracked is a connection to the address with an index.
type tracked struct {
	net.Conn
	index  int
	closed bool
}

func (c *tracked) Close() error { c.closed = true; return nil }

func TestRace(t *testing.T) {
	t.Parallel()
	const limit = 5 * time.Second
	type answer struct {
		after time.Duration
		err   error
	}
	works, silent, refuses := answer{}, answer{after: time.Hour}, answer{err: syscall.ECONNREFUSED}
	for name, c := range map[string]struct {
		answers []answer
		winner  int
		err     error
		takes   time.Duration
	}{
		"the first works":         {answers: []answer{works, works}},
		"the first is silent":     {answers: []answer{silent, works}, winner: 1, takes: headStart},
		"the first refuses":       {answers: []answer{refuses, works}, winner: 1},
		"the first is distant":    {answers: []answer{{after: time.Second}, silent}, takes: time.Second},
		"all fail":                {answers: []answer{refuses, {err: syscall.ENETUNREACH}}, err: syscall.ECONNREFUSED},
		"one refuses, one silent": {answers: []answer{refuses, silent}, err: context.DeadlineExceeded, takes: limit},
	} {
		synctest.Test(t, func(t *testing.T) {
			ctx, cancel := context.WithTimeout(t.Context(), limit)
			defer cancel()
			began := time.Now()
			got, err := race(ctx, numbered(len(c.answers)), func(ctx context.Context, ip net.IPAddr) (net.Conn, error) {
				if ctx.Err() != nil {
					return nil, ctx.Err()
				}
				select {
				case <-time.After(c.answers[ip.IP[0]].after):
					return &tracked{index: int(ip.IP[0])}, c.answers[ip.IP[0]].err
				case <-ctx.Done():
					return nil, ctx.Err()
				}
			})
			if took := time.Since(began); !errors.Is(err, c.err) || took != c.takes || err == nil && got.(*tracked).index != c.winner {
				t.Errorf("%s: got %+v, %v after %v", name, got, err, took)
			}
		})
	}
}

func numbered(n int) (addresses []net.IPAddr) {
	for i := range n {
		addresses = append(addresses, net.IPAddr{IP: net.IP{byte(i), 0, 0, 0}})
	}
	return addresses
}

func TestRaceClosesTheLoser(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var conns [2]tracked
		got, err := race(t.Context(), numbered(2), func(_ context.Context, ip net.IPAddr) (net.Conn, error) {
			time.Sleep(time.Second)
			return &conns[ip.IP[0]], nil
		})
		if got != &conns[0] || err != nil || conns[0].closed || !conns[1].closed {
			t.Errorf("got %v, %v of %+v", got, err, conns)
		}
	})
}

func TestDialByName(t *testing.T) {
	t.Parallel()
	l, err := OS{}.Listen("127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = l.Close() })
	_, port, _ := net.SplitHostPort(l.Addr().String())
	c, err := OS{}.Dial(t.Context(), "localhost:"+port)
	if err != nil {
		t.Fatal(err)
	}
	_ = c.Close()
	if _, err := (OS{}).Dial(t.Context(), "no..name:"+port); !errors.As(err, new(*net.DNSError)) {
		t.Errorf("a malformed name: %v", err)
	}
}

func TestDialTimesOutWithItsContext(t *testing.T) {
	t.Parallel()
	ctx := late.Context(t, 0)
	if _, err := (OS{}).Dial(ctx, "127.0.0.1:0"); !errors.Is(err, context.DeadlineExceeded) || ctx.Err() == nil {
		t.Errorf("the dial has ended with %v, and its context with %v", err, ctx.Err())
	}
}
