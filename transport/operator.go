package transport

import (
	"context"
	"crypto/rand"
	"crypto/tls"
	"errors"
	"fmt"
	"net"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/security"
)

// maxOperators bounds the connections that Config.Operator serves at a time.
const maxOperators = 1024

// ErrNotMutual is a node's refusal of an operator's connection, because it does not verify client certificates.
var ErrNotMutual = errors.New("the node does not use mutual TLS")

// DialOperator connects to Config.Operator of the node at address, without being a node. It needs the
// credentials of one: a certificate, and the key if the cluster has one.
func DialOperator(ctx context.Context, address string, config *tls.Config, key []byte) (net.Conn, error) {
	c, err := (&tls.Dialer{Config: config}).DialContext(ctx, "tcp", address)
	if err != nil {
		return nil, err
	}
	stop := context.AfterFunc(ctx, func() { closeQuietly(c) })
	me := &identity{key: key}
	_, _ = rand.Read(me.nonce[:]) // it never fails
	if me.binding, err = tlsBinding(c); err == nil {
		_, err = me.dialHandshake(c, id.Node{}, purposeOperator, 0)
	}
	if !stop() {
		err = ctx.Err()
	}
	if err != nil {
		closeQuietly(c)
		return nil, err
	}
	return c, nil
}

// admitOperator requires a client certificate that was verified. A key alone admits a node, but no operator.
func (t *Transport) admitOperator(c net.Conn, config *tls.Config) error {
	secured, ok := c.(*tls.Conn)
	if !ok || t.cfg.Operator == nil {
		return ErrNotMutual
	}
	state := secured.ConnectionState()
	verified := len(state.VerifiedChains) > 0 || verifiesItself(config) || t.cfg.Security.Key != security.Required
	switch {
	case len(state.PeerCertificates) == 0 || !verified || CheckInboundTLS(config) != nil:
		return ErrNotMutual
	case t.operators.Load() >= maxOperators:
		return fmt.Errorf("%w: %d operators are connected", ErrBusy, maxOperators)
	}
	return nil
}

func (t *Transport) serveOperator(c net.Conn) {
	defer t.operators.Add(-1)
	if t.operators.Add(1) <= maxOperators {
		t.cfg.Operator(c)
	}
}
