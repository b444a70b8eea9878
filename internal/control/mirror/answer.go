package mirror

import (
	"bytes"
	"context"
	"errors"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/internal/control/inquiry"
	"github.com/copycat-replication/copycat/internal/control/nodestatus"
	"github.com/copycat-replication/copycat/raftgroup"
)

// Offer makes f the node's Answer. It is called while the structure opens.
func (s *Subscription) Offer(f inquiry.Answerer) { s.node.answer = f }

// Answer is an inquiry.Answerer, once the structure Name is open.
func (n *Node) Answer(ctx context.Context, req inquiry.Request, yield func(inquiry.Row) error) (string, error) {
	return n.answer(ctx, req, func(row inquiry.Row) error {
		if row.Claim != nil {
			row.Claim.Node = n.Owner(copycat.SessionID(row.Claim.Session))
		}
		return yield(row)
	})
}

// create makes the state of an empty machine the base of a new structure, if Create asks for one.
func (n *Node) create(ctx context.Context, m raftgroup.ReplayMachine) error {
	if n.Create == "" {
		return nil
	}
	var snapshot bytes.Buffer
	write, err := m.Capture()
	if err == nil {
		err = write(&snapshot)
	}
	if err == nil {
		_, err = call(ctx, n, nodestatus.Create, nodestatus.Creation{Name: n.Name, Kind: n.Create, Snapshot: snapshot.Bytes(), MayExist: n.MayExist})
	}
	return err
}

// Exists reports whether there is a structure of a name.
func (n *Node) Exists(ctx context.Context, name string) (bool, error) {
	_, err := call(ctx, n, nodestatus.Locate, *copycat.NamedID(name))
	if errors.As(err, new(nodestatus.Refusal)) {
		return false, nil
	}
	return err == nil, err
}
