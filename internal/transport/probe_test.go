package transport

import (
	"context"
	"errors"
	"net"
	"syscall"
	"testing"
	"testing/synctest"
	"time"
)

func TestGreetDialsOnlyWhereItIsTold(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := newTwins(t)
		w.process("home", 1)
		w.locate(nodeID(2), "home:7000")
		callSoon(t, w.peer, 2)
		greet := func(node byte, address string) error {
			return w.peer.Greet(t.Context(), nodeID(node), address, func(ctx context.Context) (net.Conn, error) {
				return w.network.Host(hostOf(nodeID(1))).Dial(ctx, address)
			})
		}
		if err := greet(2, "home:7000"); err != nil {
			t.Errorf("at its address: %v", err)
		}
		if err := greet(2, "home:7001"); !errors.Is(err, syscall.ECONNREFUSED) {
			t.Errorf("at another address: %v", err)
		}
		if err := greet(3, "home:7000"); !errors.Is(err, ErrWrongNode) {
			t.Errorf("another node: %v", err)
		}
	})
}

func TestGreetWaitsAsLongAsItsCaller(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := newTwins(t)
		began, limit := time.Now(), 2*w.peer.cfg.HandshakeTimeout
		ctx, cancel := context.WithTimeout(t.Context(), limit)
		defer cancel()
		err := w.peer.Greet(ctx, nodeID(2), "home:7000", func(context.Context) (net.Conn, error) {
			silent, _ := net.Pipe()
			return silent, nil
		})
		if took := time.Since(began); !errors.Is(err, context.DeadlineExceeded) || took != limit {
			t.Errorf("a silent server: %v after %v", err, took)
		}
	})
}
