package transport

import (
	"errors"
	"fmt"
	"net"
	"os"
	"time"

	"github.com/copycat-replication/copycat/internal/sys/largebuf"
)

// writeChunk is what must be taken within the stall time-out. It is a default piece with its headers.
const writeChunk = 257 << 10

// write writes b whole. It fails when the other side takes nothing for as long
// as stall.
func (c *conn) write(b []byte, stall time.Duration) error { return c.writeWithGaps(b, nil, stall) }

// writeWithGaps is write for a buffer whose large parts are elsewhere.
func (c *conn) writeWithGaps(b []byte, gaps *largebuf.Gaps, stall time.Duration) error {
	for at := 0; at < len(b); {
		if err := c.SetWriteDeadline(time.Now().Add(stall)); err != nil {
			return err
		}
		n, err := c.writeRange(b, gaps, at, min(len(b), at+writeChunk))
		c.sent(n)
		if errors.Is(err, os.ErrDeadlineExceeded) {
			return fmt.Errorf("%w: too little was taken in %s: %w", ErrStalled, stall, err)
		}
		if err != nil {
			return err
		}
		at += n
	}
	return nil
}

// takesParts reports whether the connection sends several slices as one write.
func (c *conn) takesParts() bool {
	switch c.Conn.(type) {
	case *net.TCPConn, *tlsConn:
		return true
	}
	return false
}

func (c *conn) writeRange(b []byte, gaps *largebuf.Gaps, from, to int) (int, error) {
	if gaps.IsEmpty() {
		return c.Write(b[from:to])
	}
	parts := net.Buffers(gaps.Parts(b, from, to))
	if secured, isTLS := c.Conn.(*tlsConn); isTLS {
		return secured.writeParts(parts)
	}
	n, err := parts.WriteTo(c.Conn)
	return int(n), err
}
