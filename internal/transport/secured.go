package transport

import (
	"context"
	"fmt"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/security"
)

// plainKey marks the context of a call that arrived on a plain connection.
type plainKey struct{}

// ArrivedPlain reports whether the call that Handler.HandleCall serves with ctx came without the key or without
// certificates, although this node has them.
func ArrivedPlain(ctx context.Context) bool { return ctx.Value(plainKey{}) != nil }

// Secured makes calls with all of the node's credentials, also while its other traffic is plain.
type Secured struct{ t *Transport }

// Secured returns the caller for requests that must not travel on a plain connection.
func (t *Transport) Secured() Secured { return Secured{t} }

// Call is like Transport.Call. It fails with ErrNotSent if the other node lacks the credentials.
func (s Secured) Call(ctx context.Context, to id.Node, method uint16, request []byte) ([]byte, error) {
	if !s.t.cfg.Security.SendsPlain() {
		return s.t.Call(ctx, to, method, request)
	}
	answer, err := s.t.call(ctx, to, purposeSecuredCalls, method, request)
	if err != nil {
		return nil, fmt.Errorf("call %d to node %s, which must have this node's key and TLS: %w", method, to, err)
	}
	return answer, nil
}

// Rehearse completes one handshake with all of the node's credentials, to learn whether another node accepts
// them before any traffic depends on that. key, if not nil, is one of the other keys, and is used as the key.
func (t *Transport) Rehearse(ctx context.Context, node id.Node, key []byte) error {
	if !t.enter() {
		return ErrClosed
	}
	defer t.wg.Done()
	p, err := t.locate(node)
	if err != nil {
		return err
	}
	me, err := t.dialer(purposeSecuredCalls)
	if err != nil {
		return err
	}
	if key != nil {
		me.key = key
	}
	now, _ := p.path()
	c, err := t.connectAs(ctx, me, p, now.via, purposeFetch)
	if err == nil {
		t.release(c.raw)
	}
	return err
}

// dialer returns the identity for an outbound connection, without the credentials that the node does not send yet.
func (t *Transport) dialer(use purpose) (*identity, error) {
	me, err := t.identity()
	if err != nil {
		return nil, err
	}
	me.secured = use == purposeSecuredCalls
	if t.cfg.Security.Key == security.Accepting && !me.secured {
		me.key = nil
	}
	if t.cfg.Security.TLS != security.Accepting || me.secured {
		me.tls = me.credentials.outbound
	}
	return me, nil
}
