package rpc

import (
	"bytes"
	"crypto/tls"
	"errors"
	"net"

	"github.com/copycat-replication/copycat/internal/transport"
)

// IsRejection reports whether either side has refused the other's key or certificate.
func IsRejection(err error) bool {
	_, unverified := errors.AsType[*tls.CertificateVerificationError](err)
	_, plain := errors.AsType[tls.RecordHeaderError](err)
	op, failed := errors.AsType[*net.OpError](err)
	isTLSAlert := failed && op.Op == "remote error"
	isTLSRejection := unverified || plain || isTLSAlert
	return isTLSRejection || errors.Is(err, transport.ErrBadKey)
}

// IsOtherProcess reports whether a node runs that cannot work with this process.
func IsOtherProcess(err error) bool {
	versionsDiffer := errors.Is(err, transport.ErrNewerVersion) || errors.Is(err, transport.ErrOlderVersion)
	return versionsDiffer || errors.Is(err, transport.ErrStaleIncarnation)
}

// handshakeMagic begins the transport's handshake, and so the refusal with which a node without TLS answers a TLS hello.
const handshakeMagic = "CPYC"

// IsOtherProtocol reports whether a TLS hello was answered by neither TLS nor a node, for example by a web server.
func IsOtherProtocol(err error) bool {
	answer, plain := errors.AsType[tls.RecordHeaderError](err)
	return plain && !bytes.HasPrefix(answer.RecordHeader[:], []byte(handshakeMagic))
}
