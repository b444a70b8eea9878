package transport

import (
	"bufio"
	"bytes"
	"crypto/tls"
	"net"
	"sync"

	"github.com/copycat-replication/copycat/internal/sys/iolock"
)

// crypto/tls makes a system call for each record of 16 KiB, and cannot write without waiting. So it does not get the
// socket. It reads from a buffer, and writes its records into memory, from where they go out like plain bytes.

// recordBuffer is the connection under TLS.
type recordBuffer struct {
	net.Conn
	in    *bufio.Reader
	plain []byte // the record with which a node without TLS has answered the handshake

	mu      sync.Mutex // reading can make TLS write an alert
	gathers bool       // false during TLS's handshake, whose writes pass through
	out     *[]byte    // from buffers; nil: nothing is gathered
}

func newRecordBuffer(c net.Conn, readSize int) *recordBuffer {
	return &recordBuffer{Conn: c, in: bufio.NewReaderSize(c, readSize)}
}

// Read implements net.Conn.
func (r *recordBuffer) Read(b []byte) (int, error) {
	n, err := r.in.Read(b)
	if !r.gathers && bytes.HasPrefix(b[:n], []byte(recordMagic)) {
		r.plain = bytes.Clone(b[:n])
	}
	return n, err
}

// Write never waits after the handshake. So a reader never blocks with TLS's lock for writes, and an alert goes out
// only with the next write, if there is one.
func (r *recordBuffer) Write(b []byte) (int, error) {
	if !r.gathers {
		return r.Conn.Write(b)
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.out == nil {
		r.out = buffers.Get().(*[]byte)
		*r.out = (*r.out)[:0]
	}
	*r.out = append(*r.out, b...)
	return len(b), nil
}

// take returns the gathered records. The caller gives the result back to buffers.
func (r *recordBuffer) take() *[]byte {
	r.mu.Lock()
	defer r.mu.Unlock()
	out := r.out
	r.out = nil
	return out
}

// tlsConn is a TLS connection that writes up to writeChunk bytes with one system call.
type tlsConn struct {
	*tls.Conn
	under *recordBuffer
	// certified says that this is the TLS of Config.TLS. That of the key alone verifies nobody.
	certified bool

	writing iolock.Mutex
	box     *[]byte // the records of a chunk that is not written whole yet; nil: there is none
	unsent  []byte  // the end of box
	chunk   int     // how many of the caller's bytes box holds
	failed  error   // of a write, which may have ended inside a record
}

// newTLSConn takes over a connection whose TLS handshake is done.
func newTLSConn(c *tls.Conn, under *recordBuffer, certified bool) *tlsConn {
	under.gathers = true
	return &tlsConn{Conn: c, under: under, certified: certified}
}

// Write implements net.Conn.
func (c *tlsConn) Write(b []byte) (int, error) { return c.writeWith(c.under.Conn.Write, b) }

// writeWith encrypts b, and hands the records to put, which may take only some of them. It counts only the chunks that
// put has taken whole. The next chunk is already encrypted then, so after a short write the next one must be of the rest of b.
func (c *tlsConn) writeWith(put func([]byte) (int, error), b []byte) (written int, _ error) {
	c.writing.Lock()
	defer c.writing.Unlock()
	for written < len(b) && c.failed == nil {
		if c.box == nil {
			if c.chunk, c.failed = c.Conn.Write(b[written:min(len(b), written+writeChunk)]); c.failed != nil {
				break
			}
			c.box = c.under.take()
			c.unsent = *c.box
		}
		n, err := put(c.unsent)
		if c.unsent, c.failed = c.unsent[n:], err; len(c.unsent) > 0 {
			break
		}
		buffers.Put(c.box)
		c.box, c.unsent = nil, nil
		written += c.chunk
	}
	return written, c.failed
}

// writeParts is Write for about a chunk in several slices. It must not follow a short write.
func (c *tlsConn) writeParts(parts net.Buffers) (int, error) {
	c.writing.Lock()
	defer c.writing.Unlock()
	var size int64
	if c.failed == nil {
		size, c.failed = parts.WriteTo(c.Conn)
	}
	if c.failed != nil {
		return 0, c.failed
	}
	box := c.under.take()
	defer buffers.Put(box)
	if _, c.failed = c.under.Conn.Write(*box); c.failed != nil {
		return 0, c.failed
	}
	return int(size), nil
}

// isCertified reports whether c runs inside the TLS of Config.TLS.
func isCertified(c net.Conn) bool {
	secured, isTLS := c.(*tlsConn)
	return isTLS && secured.certified
}
