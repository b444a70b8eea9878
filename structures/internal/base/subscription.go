package base

import (
	"context"
	"fmt"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/internal/control/mirror"
	"github.com/copycat-replication/copycat/structures"
)

// Subscription is a *copycat.Subscription or, in the command copycat, a *mirror.Subscription.
type Subscription interface {
	Propose(context.Context, []byte) (any, error)
	ProposeInSession(context.Context, copycat.SessionID, []byte) (any, error)
	Read(context.Context, copycat.ReadLevel) error
	ReadTime(context.Context) (time.Time, error)
	Position() copycat.Position
	CloseSession(context.Context, copycat.SessionID) error
	RequireFeatureLevel(context.Context, uint32) error
	AvailableFeatureLevel() uint32
	QuorumContext(context.Context) (context.Context, context.CancelFunc)
	DiskFull() error
	Errors() <-chan error
	Unsubscribe(context.Context) error
}

// sessionSubscription adds what only Handle.Session may call.
type sessionSubscription interface {
	Subscription
	Session(context.Context) (*copycat.Session, error)
}

func subscribe(ctx context.Context, cc copycat.CopyCat, cfg Config, m *Replica) (sessionSubscription, error) {
	switch cc := cc.(type) {
	case nil:
		return nil, fmt.Errorf("%w: nil node", structures.ErrInvalid)
	case *mirror.Node:
		if cfg.Format.Kind == ShardMap { // it is never encrypted
			return cc.Open(ctx, cfg.Name, m, nil)
		}
		return cc.Open(ctx, cfg.Name, m, cc.Keyring)
	}
	opts := append([]copycat.SubscribeOption{copycat.WithAllocation(cfg.Placement...)}, cfg.Subscribe...)
	if cfg.SessionTTL != 0 {
		opts = append(opts, copycat.WithSessionTTL(cfg.SessionTTL))
	}
	return copycat.SubscribeWith(ctx, cc, copycat.NamedID(cfg.Name), m, opts...)
}
