package promotion

import (
	"errors"
	"io"
	"syscall"

	"github.com/copycat-replication/copycat/internal/node/rpc"
	"github.com/copycat-replication/copycat/internal/sys/errno"
	"github.com/copycat-replication/copycat/internal/transport"
)

// presence is the verdict on a node of another site. Of two verdicts on one node, the greater one counts.
type presence int

const (
	lost      presence = iota // it is not at its address
	inDoubt                   // the probe could not look there, or did not understand the answer; OtherSiteStopped waives that
	running                   // it takes no calls from here, but may commit with its own site; Force waives that
	answering                 // nothing waives that
)

// sighting is what a probe saw of one node of another site.
type sighting struct {
	gossips bool
	// call is the result of a ping on any route. That may lead to a remembered address, where silence proves nothing.
	call error
	// visit is the only evidence that the node is lost.
	visit visit
}

// visit is an attempt to connect to a node at its advertised address, freshly resolved.
type visit struct {
	ended step
	err   error // nil if the handshake has succeeded
	// timedOut says that the probe's time was up. Any other timeout may be that of a proxy or a TLS callback.
	timedOut bool
	// cutShort says that it was up while the greeting was still under way, as on a very slow link.
	cutShort bool
}

// step is a part of a visit.
type step int

const (
	locating step = iota // finding the node's address, and resolving its name
	proxying             // in the program's Dial, whose error may be about a proxy
	dialing              // connecting to the node's address
	greeting             // TLS and the handshake
)

// judge returns the verdict on a node, and the cause of one that is neither lost nor answering.
func (s sighting) judge() (_ presence, cause string) {
	switch v := s.visit; {
	case isAnswer(s.call), isAnswer(v.err):
		return answering, ""
	case rpc.IsOtherProcess(s.call):
		return running, s.call.Error()
	case rpc.IsOtherProcess(v.err):
		return running, v.err.Error()
	case s.gossips:
		return running, "it answers gossip, but no call: " + v.err.Error()
	case v.ended == locating:
		return inDoubt, "its address does not resolve: " + v.err.Error()
	case v.cutShort:
		return inDoubt, "its address accepts connections, but the handshake takes too long"
	case !v.foundNobody():
		return inDoubt, v.err.Error()
	case rpc.IsRejection(s.call) && !rpc.IsOtherProtocol(s.call): // for example behind a relay
		return inDoubt, s.call.Error()
	}
	return lost, ""
}

// isAnswer reports whether a result comes from the node that was meant. A rejected certificate may come from a firewall.
func isAnswer(err error) bool {
	return err == nil || errors.Is(err, transport.ErrBusy) || errors.Is(err, transport.ErrBadKey)
}

// foundNobody lists the failures which show that the node is not at its address. All others are doubts.
func (v visit) foundNobody() bool {
	switch v.ended {
	case proxying:
		return v.timedOut
	case dialing:
		return v.timedOut || errno.Is(v.err, syscall.ECONNREFUSED, syscall.ECONNRESET, syscall.ETIMEDOUT, syscall.EHOSTUNREACH, syscall.ENETUNREACH)
	case greeting:
		// An ingress without a backend accepts the connection and closes it.
		hungUp := errors.Is(v.err, io.EOF) || errno.Is(v.err, syscall.ECONNRESET, syscall.EPIPE)
		isOtherNode := errors.Is(v.err, transport.ErrWrongNode) || errors.Is(v.err, transport.ErrWrongCluster)
		isOtherServer := rpc.IsOtherProtocol(v.err) || errors.Is(v.err, transport.ErrOtherProtocol)
		return v.timedOut || hungUp || isOtherNode || isOtherServer
	default:
		return false
	}
}
