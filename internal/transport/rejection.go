package transport

import (
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"time"

	"github.com/copycat-replication/copycat/internal/sys/oneport"
)

// A handshake that fails over credentials mostly fails on every route, and again at each dial. But the side that
// rejects may be a firewall that inspects TLS, and a relay leads around that. So a rejection starts a search for a
// relay. If every dial through a relay is rejected too, the next such search has to wait. A search that fails for
// another reason, such as a relay that is down, says nothing about the credentials.
//
// The wait ends at a sign of a repair: this node replaces its credentials, or a rejected peer connects in either
// direction. That ends the waits for all peers, because the repaired node may be the relay that rejected their searches.

// rejectionPause is the number of ping intervals of that wait.
const rejectionPause = 60

// rejections is what is known since a peer's dials began to be rejected. The peer's mu guards it.
type rejections struct {
	ongoing    bool      // a dial was rejected, and none has succeeded since
	searchedAt time.Time // when the last search began that was rejected through every relay
	repairedAt time.Time // the last sign of a repair

	// The peer may be able to dial this node all along, so each of its processes gives such a sign only once.
	hasDialed   bool
	incarnation uint64 // of the process that has dialed
}

// errRelayRejection is the failure of a dial whose handshake with the relay itself was a rejection.
var errRelayRejection = errors.New("rejected handshake with relay")

// tlsError is the failure of a TLS handshake.
type tlsError struct{ cause error }

func (e tlsError) Error() string {
	if other, ok := errors.AsType[tls.RecordHeaderError](e.cause); ok && other.Conn != nil { // the very first record
		return fmt.Sprintf("TLS: %v: it begins with %s", e.cause, oneport.Describe(other.RecordHeader[:]))
	}
	return "TLS: " + e.cause.Error()
}

func (e tlsError) Unwrap() error { return e.cause }

// IsRejection reports whether a handshake failed because one side does not accept the other.
func IsRejection(err error) bool {
	versionsDiffer := errors.Is(err, ErrNewerVersion) || errors.Is(err, ErrOlderVersion)
	if versionsDiffer || errors.Is(err, ErrBadKey) || errors.Is(err, ErrWrongCluster) {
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
	p.mu.Lock()
	r := &p.route.rejections
	r.ongoing = true
	paused := r.searchedAt.After(r.repairedAt) && time.Since(r.searchedAt) < rejectionPause*p.t.cfg.PingInterval
	p.mu.Unlock()
	if !paused && p.t.cfg.Relays != nil && len(p.relays()) > 0 {
		p.suspect()
	}
}

// onSearchRejected records that every dial of a search through a relay was rejected.
func (p *peer) onSearchRejected(began time.Time) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.route.rejections.ongoing, p.route.rejections.searchedAt = true, began
}

// onDialed records that a dial to the peer has succeeded.
func (p *peer) onDialed() {
	p.mu.Lock()
	repaired := p.route.rejections.ongoing
	if repaired {
		p.route.rejections = rejections{}
	}
	p.mu.Unlock()
	if repaired {
		p.t.resumeSearches()
	}
}

// onAccepted records that a process of the peer has connected to this node.
func (p *peer) onAccepted(incarnation uint64) {
	p.mu.Lock()
	r := &p.route.rejections
	repaired := r.ongoing && (!r.hasDialed || incarnation > r.incarnation)
	if repaired {
		r.hasDialed, r.incarnation = true, incarnation
	}
	p.mu.Unlock()
	if repaired {
		p.t.resumeSearches()
	}
}

// resumeSearches lets the next rejection of each peer start a search.
func (t *Transport) resumeSearches() {
	now := time.Now()
	for _, p := range *t.peers.Load() {
		p.mu.Lock()
		p.route.rejections.repairedAt = now
		p.mu.Unlock()
	}
}
