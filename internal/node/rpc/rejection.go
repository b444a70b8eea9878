package rpc

import (
	"crypto/tls"
	"errors"
	"net"

	"github.com/copycat-replication/copycat/transport"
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
