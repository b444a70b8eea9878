package main

import (
	"context"
	"crypto/tls"
	"errors"
	"flag"
	"fmt"
	"io"
	"net"
	"sync"
	"syscall"
	"time"

	"github.com/copycat-replication/copycat/internal/control/nodestatus"
	"github.com/copycat-replication/copycat/internal/node/config/nodeconfig"
	"github.com/copycat-replication/copycat/internal/node/rpc"
	"github.com/copycat-replication/copycat/internal/transport"
)

const dialTimeout = 10 * time.Second

var (
	// errCredentials is a failure to reach a remote node that a retry would meet again.
	errCredentials = errors.New("no access")
	errAnonymous   = fmt.Errorf("%w: a remote node needs its cluster's credentials: give -cluster-key-file, and -tls-dir if it has certificates, or run the command on the node with its data directory", errCredentials)
)

// withRemote defines the flags for credentials. They are read only when a command dials host:port.
func withRemote(ctx context.Context, flags *flag.FlagSet) context.Context {
	load := sync.OnceValues(nodeconfig.RegisterCredentials(flags))
	return nodestatus.WithRemote(ctx, func(ctx context.Context, address string) (net.Conn, error) {
		credentials, err := load()
		switch {
		case err != nil:
			return nil, fmt.Errorf("%w: %w", errCredentials, err)
		case credentials.TLS == nil && len(credentials.ClusterKey) == 0:
			return nil, errAnonymous
		}
		ctx, cancel := context.WithTimeout(ctx, dialTimeout)
		defer cancel()
		conn, err := transport.DialOperator(ctx, address, credentials.TLS, credentials.ClusterKey)
		if err != nil {
			return nil, fmt.Errorf("%s: %w", address, explainRefusal(err))
		}
		return conn, nil
	})
}

func explainRefusal(err error) error {
	_, untrusted := errors.AsType[*tls.CertificateVerificationError](err)
	alert, _ := errors.AsType[*net.OpError](err)
	switch {
	case errors.Is(err, transport.ErrBadKey):
		return fmt.Errorf("%w: %w; -cluster-key-file must be the same as the node's", errCredentials, err)
	case rpc.IsOtherProtocol(err):
	case errors.Is(err, transport.ErrKeyAlone):
		return fmt.Errorf("%w: %w; give -tls-dir if the node has certificates; if it has no key or runs release 0.13, run the command on the node", errCredentials, err)
	case errors.Is(err, transport.ErrNotMutual):
		return fmt.Errorf("%w: %w; the node has certificates, so it must verify the one in -tls-dir", errCredentials, err)
	case untrusted, alert != nil && alert.Op == "remote error":
		return fmt.Errorf("%w: %w", errCredentials, err)
	case errors.Is(err, io.EOF), errors.Is(err, syscall.ECONNRESET):
		return fmt.Errorf("%w (the address must be the -port of a node with the same credentials; on loopback, a node without a key admits only its own user)", err)
	}
	return fmt.Errorf("%w (the address must be the -port of a node with the same credentials)", err)
}
