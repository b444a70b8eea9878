//go:build unix

package transport

import (
	"cmp"
	"syscall"
)

// socketWriter writes to a socket without waiting.
type socketWriter struct {
	b   []byte
	n   int
	err error
}

// newSocketWriter makes the function that tryWrite returns for a socket.
func newSocketWriter(socket syscall.RawConn) func([]byte) (int, error) {
	w := new(socketWriter)
	write := w.write // made once, since it would be an allocation for each write otherwise
	return func(b []byte) (int, error) {
		*w = socketWriter{b: b}
		err := socket.Write(write)
		w.b = nil
		return w.n, cmp.Or(err, w.err)
	}
}

// write is called with the socket's descriptor, which does not block. It always
// says that it is done, so that nobody waits.
func (w *socketWriter) write(fd uintptr) bool {
	for w.n < len(w.b) {
		n, err := syscall.Write(int(fd), w.b[w.n:])
		switch {
		case err == syscall.EINTR:
			continue
		case err == syscall.EAGAIN:
			return true
		case err != nil:
			w.err = err
			return true
		}
		w.n += n
	}
	return true
}
