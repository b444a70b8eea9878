package transport

import (
	"errors"
	"fmt"
)

// Errors of the life cycle and of sending. Those of calls and fetches are wrapped
// with what was tried and with which node.
var (
	// ErrClosed says that the transport is closed or closing.
	ErrClosed = errors.New("transport closed")
	// ErrAddressInUse says that another socket listens on the wanted address.
	ErrAddressInUse = errors.New("address in use")
	// ErrUnknownNode says that Config.Resolve knows no address of the node.
	ErrUnknownNode = errors.New("unknown node")
	// ErrQueueFull says that what waits for the node has reached its bound.
	// Nothing was queued.
	ErrQueueFull = errors.New("send queue full")
	// ErrTooLarge says that a message, a request or an answer is larger than
	// Config.MaxFrame allows. Nothing was sent.
	ErrTooLarge = errors.New("larger than a frame may be")
	// ErrPeerDown says that the node could not be reached, or that the
	// connection broke. For a Call it leaves open whether the handler ran.
	ErrPeerDown = errors.New("peer down")
	// ErrNotSent says, beside the cause, that the request of a Call never left this node.
	ErrNotSent = errors.New("not sent")
	// ErrRefused says, beside ErrPeerDown, that nobody listens at the node's
	// address: its process has most likely ended. Not every system tells, and no proxy does.
	ErrRefused = errors.New("connection refused")
	// ErrBusy says that the other side has reached a bound (handlers at work,
	// streams, peers) and has not started what was asked.
	ErrBusy = errors.New("busy")
	// ErrStalled says that the other side went silent although it owed an
	// answer, or took no bytes for too long.
	ErrStalled = errors.New("connection stalled")
	// ErrCut says that a fetched stream ended before its end mark: what was
	// read so far is a prefix.
	ErrCut = errors.New("stream cut")
)

// Errors of the handshake. Both sides get the same one.
var (
	// ErrNotReady says that one of the two does not belong to a cluster yet.
	// It is worth another try.
	ErrNotReady = errors.New("not in a cluster yet")
	// ErrWrongCluster says that the two nodes belong to different clusters;
	// the text names both.
	ErrWrongCluster = errors.New("different clusters")
	// ErrWrongNode says that another node than the wanted one listens at the
	// address, or that both sides claim one and the same NodeID.
	ErrWrongNode = errors.New("wrong node")
	// ErrBadKey says that the two sides do not share a key.
	ErrBadKey = errors.New("keys do not match")
	// ErrKeyAlone says that the other side refuses the TLS of a dialer that has a key and no certificates. It needs
	// certificates, or is no node. DialOperator also returns it for a node without a key.
	ErrKeyAlone = errors.New("the other side does not accept a key alone")
	// ErrNewerVersion says that the other side speaks a newer major version
	// than the refusing one can read.
	ErrNewerVersion = errors.New("newer protocol version")
	// ErrOlderVersion says that the other side is too old for this one. That side gets ErrNewerVersion.
	// Gossip still admits such a node, because a node with Bootstrap that cannot join would found a second cluster.
	ErrOlderVersion = errors.New("the other node runs release 0.13 or older, which cannot be in one cluster with this release")
	// ErrStaleIncarnation says that a process is refused because of another one of
	// the same node: that one had the same or a greater incarnation, as after a data
	// directory was restored, or it still answers (ErrDuplicateNode).
	ErrStaleIncarnation = errors.New("stale incarnation")
	// ErrDuplicateNode says, beside ErrStaleIncarnation, that another process with
	// the same NodeID still answers: one of the two runs on a copied data directory.
	ErrDuplicateNode = errors.New("two processes have one node ID")
	// ErrMalformed says that bytes on a connection are not what the protocol
	// allows. The connection is closed.
	ErrMalformed = errors.New("malformed")
	// ErrOtherProtocol is the ErrMalformed of a handshake that does not begin like a node's.
	ErrOtherProtocol = fmt.Errorf("%w", ErrMalformed)
)

// OlderVersionRemedy tells an operator what to do about ErrOlderVersion.
const OlderVersionRemedy = "upgrade all nodes to 0.15 first, one release at a time, or stop all nodes and start this release on their directories"
