package transport

import (
	"errors"
	"io"
	"net"
	"time"
)

// A handshake that fails over credentials mostly fails on every route, and again at each dial. But the side that
// rejects may be a firewall that inspects TLS, and a relay leads around that. So a rejection starts a search for a
// relay. If every dial through a relay is rejected too, the next such search has to wait. A search that fails for
// another reason, such as a relay that is down, says nothing about the credentials.

// rejectionPause is the number of ping intervals of that wait.
const rejectionPause = 60

// errRelayRejection is the failure of a dial whose handshake with the relay itself was a rejection.
var errRelayRejection = errors.New("rejected handshake with relay")

// tlsError is the failure of the TLS handshake of a dialed connection.
type tlsError struct{ cause error }

func (e tlsError) Error() string { return "TLS: " + e.cause.Error() }
func (e tlsError) Unwrap() error { return e.cause }

// isRejection reports whether a handshake failed because one side does not accept the other.
func isRejection(err error) bool {
	if errors.Is(err, ErrBadKey) || errors.Is(err, ErrWrongCluster) || errors.Is(err, ErrNewerVersion) {
		return true
	}
	if op, ok := errors.AsType[*net.OpError](err); ok {
		// That is how crypto/tls reports an alert. With TLS 1.3, the one for the dialer's certificate follows the TLS handshake.
		return op.Op == "remote error" || op.Op == "local error"
	}
	// The program's callbacks may reject a certificate with any error.
	inTLS := errors.As(err, new(tlsError))
	linkFailed := errors.As(err, new(net.Error)) || errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF)
	return inTLS && !linkFailed
}

// onRejection suspects the route, unless a search has lately been rejected on every route. It does not block.
func (p *peer) onRejection() {
	if p.t.cfg.Relays == nil || len(p.relays()) == 0 {
		return
	}
	p.mu.Lock()
	due := time.Since(p.route.rejectedAt) >= rejectionPause*p.t.cfg.PingInterval
	p.mu.Unlock()
	if due {
		p.suspect()
	}
}

// onSearchRejected records that every dial of a search through a relay was rejected.
func (p *peer) onSearchRejected() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.route.rejectedAt = time.Now()
}
