package vnet

import (
	"context"
	"net"
	"syscall"
)

// SmallSegment is the TCP segment size that every IP path carries. A connection uses it in both directions
// if either end asks for it. The operating system's network supports that on Linux only.
const SmallSegment = 536

type smallSegmentsKey struct{}

// WithSmallSegments says whether dials under the context ask for SmallSegment.
func WithSmallSegments(ctx context.Context, small bool) context.Context {
	return context.WithValue(ctx, smallSegmentsKey{}, small)
}

// SmallSegments returns what WithSmallSegments has chosen, if anything.
func SmallSegments(ctx context.Context) (small, chosen bool) {
	small, chosen = ctx.Value(smallSegmentsKey{}).(bool)
	return small, chosen
}

// ControlDial is a net.Dialer's ControlContext that honors WithSmallSegments.
func ControlDial(ctx context.Context, _, _ string, c syscall.RawConn) error {
	if small, _ := SmallSegments(ctx); small {
		setMaxSegment(c, SmallSegment)
	}
	return nil
}

// AcceptSmallSegments has a listener ask for SmallSegment on the connections that it accepts from now on.
func AcceptSmallSegments(l net.Listener) {
	switch l := l.(type) {
	case interface{ AcceptSmallSegments() }:
		l.AcceptSmallSegments()
	case syscall.Conn:
		if c, err := l.SyscallConn(); err == nil {
			setMaxSegment(c, SmallSegment)
		}
	}
}
