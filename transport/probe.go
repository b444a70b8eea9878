package transport

import (
	"context"

	"github.com/copycat-replication/copycat/id"
)

// Probe reports whether this node can connect to another one. It opens the connection
// for calls unless that is open already, and sends nothing on it. The error is that of
// a Call that could not connect.
func (t *Transport) Probe(ctx context.Context, to id.Node) error {
	p, err := t.locate(to)
	if err != nil {
		return err
	}
	_, err = p.calls.connect(ctx, p, purposeCalls)
	return err
}
