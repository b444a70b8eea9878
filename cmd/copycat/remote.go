package main

import (
	"context"
	"crypto/tls"
	"errors"
	"flag"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"sync"
	"syscall"
	"time"

	"github.com/copycat-replication/copycat/internal/control/nodestatus"
	"github.com/copycat-replication/copycat/internal/node/config/nodeconfig"
	"github.com/copycat-replication/copycat/internal/node/creds/userkey"
	"github.com/copycat-replication/copycat/internal/node/rpc"
	"github.com/copycat-replication/copycat/internal/sys/errno"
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
		if err != nil {
			return nil, fmt.Errorf("%w: %w", errCredentials, err)
		}
		ctx, cancel := context.WithTimeout(ctx, dialTimeout)
		defer cancel()
		conn, err := transport.DialOperator(ctx, address, credentials.TLS, credentials.ClusterKey)
		lacksKey := len(credentials.ClusterKey) == 0 && errors.Is(err, transport.ErrBadKey)
		switch {
		case err == nil:
			return conn, nil
		case lacksKey && isLoopback(ctx, address):
			return dialAsUser(ctx, address, credentials.TLS)
		case lacksKey && credentials.TLS == nil:
			return nil, errAnonymous
		}
		return nil, fmt.Errorf("%s: %w", address, explainRefusal(err))
	})
}

func isLoopback(ctx context.Context, address string) bool {
	host, _, _ := net.SplitHostPort(address)
	found, _ := net.DefaultResolver.LookupNetIP(ctx, "ip", host)
	return slices.ContainsFunc(found, netip.Addr.IsLoopback)
}

// dialAsUser connects with the user's key, which a node on loopback has unless it was given another.
func dialAsUser(ctx context.Context, address string, certificates *tls.Config) (net.Conn, error) {
	notThisUsers := fmt.Errorf("%w; -cluster-key-file must be the same as the node's, and a node without one admits only its own user", errAnonymous)
	key, err := userkey.Stored()
	switch {
	case err != nil:
		return nil, fmt.Errorf("%w (%w)", errAnonymous, err)
	case key == nil:
		return nil, notThisUsers
	}
	conn, err := transport.DialOperator(ctx, address, certificates, key.Bytes)
	switch {
	case err == nil:
		return conn, nil
	case errors.Is(err, transport.ErrBadKey):
		return nil, notThisUsers
	case certificates == nil && !errno.Is(err, syscall.ECONNREFUSED): // such as a status page, or a node with certificates
		return nil, fmt.Errorf("%w (%s: %w)", errAnonymous, address, err)
	}
	return nil, fmt.Errorf("%s: %w", address, explainRefusal(err))
}

func explainRefusal(err error) error {
	_, untrusted := errors.AsType[*tls.CertificateVerificationError](err)
	alert, _ := errors.AsType[*net.OpError](err)
	switch {
	case errors.Is(err, transport.ErrBadKey):
		return fmt.Errorf("%w: %w; -cluster-key-file must be the same as the node's; omit it for a node on loopback if it has no key", errCredentials, err)
	case rpc.IsOtherProtocol(err):
	case errors.Is(err, transport.ErrKeyAlone):
		return fmt.Errorf("%w: %w; give -tls-dir if the node has certificates; if it has no key, run the command on the node", errCredentials, err)
	case errors.Is(err, transport.ErrNotMutual):
		return fmt.Errorf("%w: %w; the node has certificates, so it must verify the one in -tls-dir", errCredentials, err)
	case untrusted, alert != nil && alert.Op == "remote error":
		return fmt.Errorf("%w: %w", errCredentials, err)
	}
	return fmt.Errorf("%w (the address must be the -port of a node with the same credentials)", err)
}
