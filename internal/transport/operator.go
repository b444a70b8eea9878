package transport

import (
	"context"
	"crypto/rand"
	"crypto/tls"
	"errors"
	"fmt"
	"net"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/sys/vnet"
	"github.com/copycat-replication/copycat/security"
)

// maxOperators bounds the connections that Config.Operator serves at a time.
const maxOperators = 1024

// ErrNotMutual is a node's refusal of an operator's connection: the node has certificates, and has verified none of the operator.
var ErrNotMutual = errors.New("the connection does not use mutual TLS")

// DialOperator connects to Config.Operator of the node at address, without being a node. It needs the
// credentials of one: the key if the cluster has one, and a certificate if it has those. config is nil otherwise.
// It never uses clear text.
func DialOperator(ctx context.Context, address string, config *tls.Config, key []byte) (net.Conn, error) {
	if config == nil && len(key) == 0 {
		return nil, fmt.Errorf("%w: an operator needs a key or a certificate", ErrBadKey)
	}
	raw, err := vnet.OS{}.Dial(ctx, address)
	if err != nil {
		return nil, err
	}
	stop := context.AfterFunc(ctx, func() { closeQuietly(raw) })
	me := &identity{key: key, tls: config}
	_, _ = rand.Read(me.nonce[:]) // it never fails
	c, err := me.startTLS(ctx, raw, address, id.Node{}, readBuffer)
	if err == nil {
		_, err = me.dialHandshake(c, id.Node{}, purposeOperator, 0)
	}
	if !stop() {
		err = ctx.Err()
	}
	if err != nil {
		closeQuietly(raw)
		return nil, err
	}
	return c, nil
}

// admitOperator decides on an operator who has proven the key, if the node has one. The connection must be encrypted.
// A node with certificates also requires a verified one, whatever its posture accepts of other nodes.
func (t *Transport) admitOperator(c net.Conn, config *tls.Config) error {
	secured, isTLS := c.(*tlsConn)
	switch {
	case !isTLS || t.cfg.Operator == nil, config != nil && !t.isMutual(secured, config):
		return ErrNotMutual
	case t.operators.Load() >= maxOperators:
		return fmt.Errorf("%w: %d operators are connected", ErrBusy, maxOperators)
	}
	return nil
}

// isMutual reports whether the dialer has presented a certificate, and this node has verified it.
func (t *Transport) isMutual(c *tlsConn, config *tls.Config) bool {
	state := c.ConnectionState()
	verified := len(state.VerifiedChains) > 0 || verifiesItself(config) || t.cfg.Security.Key != security.Required
	return c.certified && len(state.PeerCertificates) > 0 && verified && CheckInboundTLS(config) == nil
}

func (t *Transport) serveOperator(c net.Conn) {
	defer t.operators.Add(-1)
	if t.operators.Add(1) <= maxOperators {
		t.cfg.Operator(c)
	}
}
