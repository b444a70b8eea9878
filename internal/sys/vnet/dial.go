package vnet

import (
	"cmp"
	"context"
	"errors"
	"net"
	"os"
	"sync"
	"time"
)

// headStart is how long one address of a name is dialed before the next one is too. RFC 8305 recommends it.
const headStart = 250 * time.Millisecond

// AwaitExpiry waits for ctx to end if its deadline has passed. A socket with that deadline may time out a moment
// earlier, and callers ask ctx whether a failure says anything about the peer.
func AwaitExpiry(ctx context.Context) {
	if deadline, isSet := ctx.Deadline(); isSet && time.Until(deadline) <= 0 {
		<-ctx.Done()
	}
}

// DialTCP connects to host:port with d, and races the addresses of a name. By itself a net.Dialer races only IPv4
// against IPv6, and waits seconds for each silent address of one family.
func DialTCP(ctx context.Context, d *net.Dialer, address string) (net.Conn, error) {
	defer AwaitExpiry(ctx)
	host, port, err := net.SplitHostPort(address)
	if err != nil || host == "" {
		return d.DialContext(ctx, "tcp", address)
	}
	found, err := d.Resolver.LookupIPAddr(ctx, host)
	if err != nil {
		return nil, &net.OpError{Op: "dial", Net: "tcp", Err: err}
	}
	return race(ctx, found, func(ctx context.Context, ip net.IPAddr) (net.Conn, error) {
		return d.DialContext(ctx, "tcp", net.JoinHostPort(ip.String(), port))
	})
}

// race dials the addresses in order, each when the one before has failed or has had its head start. It returns the
// first connection, once all dials have ended. Otherwise the error is that of the first address, unless ctx has
// interrupted a dial: the refusal of one address must not speak for a silent one. Under an ended ctx, dial fails at once.
func race(ctx context.Context, addresses []net.IPAddr, dial func(context.Context, net.IPAddr) (net.Conn, error)) (net.Conn, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	var dials sync.WaitGroup
	var mu sync.Mutex // guards the next three
	var winner net.Conn
	var first, interrupted error
	for i, address := range addresses {
		ended := make(chan struct{})
		dials.Go(func() {
			defer close(ended)
			c, err := dial(ctx, address)
			mu.Lock()
			defer mu.Unlock()
			switch {
			case err == nil && winner == nil:
				winner = c
				cancel()
			case err == nil:
				_ = c.Close() // nothing was sent
			case errors.Is(err, context.Canceled), errors.Is(err, context.DeadlineExceeded), errors.Is(err, os.ErrDeadlineExceeded):
				interrupted = err
			case i == 0:
				first = err
			}
		})
		select {
		case <-ended:
		case <-time.After(headStart):
		}
	}
	if dials.Wait(); winner != nil {
		return winner, nil
	}
	return nil, cmp.Or(interrupted, first)
}
