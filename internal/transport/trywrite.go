package transport

import "net"

// tryWriter is a connection that can write without waiting, and is no socket: that
// of the tests' network in memory.
type tryWriter interface {
	// TryWrite writes as much of b as is taken at once, perhaps nothing.
	TryWrite(b []byte) (int, error)
}

// tryWrite returns a function that writes to the connection what is taken at
// once, and is used by one goroutine at a time; nil if c cannot do that. After
// a short write, the next write on c must be of the rest.
func tryWrite(c *conn) func([]byte) (int, error) {
	try := tryWriteRaw(c.raw)
	if secured, isTLS := c.Conn.(*tlsConn); isTLS && try != nil {
		return func(b []byte) (int, error) { return secured.writeWith(try, b) }
	}
	return try
}

func tryWriteRaw(c net.Conn) func([]byte) (int, error) {
	switch raw := c.(type) {
	case tryWriter:
		return raw.TryWrite
	case *net.TCPConn:
		if rc, err := raw.SyscallConn(); err == nil {
			return newSocketWriter(rc)
		}
	}
	return nil
}
