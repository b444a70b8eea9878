//go:build !linux

package transport

import (
	"errors"
	"net"
	"syscall"
)

// tuneSocket does nothing where we know no option for it.
func tuneSocket(_, _ string, _ syscall.RawConn) error { return nil }

func sampleTCP(net.Conn) (tcpSample, bool) { return tcpSample{}, false }

func algorithmOf(net.Conn) string { return "" }

func setAlgorithm(net.Conn, string) error { return errors.ErrUnsupported }
