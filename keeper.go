package copycat

import (
	"context"
	"errors"
	"fmt"

	"github.com/copycat-replication/copycat/internal/fault"
	"github.com/copycat-replication/copycat/internal/node"
	"github.com/copycat-replication/copycat/internal/structure/keeper"
	"github.com/copycat-replication/copycat/raftgroup"
	engine "github.com/copycat-replication/copycat/raftgroup/api"
)

// Keeper holds the current result of the open function of [KeepOpen]. It is safe for concurrent use.
type Keeper[H any] struct{ keeper *keeper.Keeper[H] }

// KeepOpen calls open, and calls it again whenever a promotion, a recovery or [ReplaceStructure] has ended what it
// opened. Call [Keeper.Get] before each use of the handle. H may be a ready-made structure, a *Typed, or a type of
// your own that holds any number of subscriptions.
//
// open must subscribe through the CopyCat that it is given, or the error is ErrConfig. It must build fresh state
// at each call. Subscriptions that are made after it has returned are not watched. Its context has the values of
// ctx and ends with the handle, so start Election.Run, Queue.Consume and channel loops in open, under that context.
// A channel loop then has 5 s to receive the remaining commits. A loop that returns at once delays the reopening that long.
//
// When a subscription ends with ErrRebuilt, ErrDeleted or ErrHistoryConflict, the keeper cancels that context, calls
// the handle's Close method if it has one, and ends the other subscriptions. Close may take a context, and may
// return an error. The keeper then calls open until that succeeds, with pauses of up to 2 s. These calls create no
// structure, not even by CreateDataStructure, so they fail while a structure stays deleted. The new handle is published
// once its state machines and [Channels] have passed a ReadBarrier, and its other channel loops have received the state. The keeper waits only
// 1 s for a loop that reads nothing after open, plus 1 s for each MiB of a snapshot that it has loaded, up to 30 s.
// A reopening that takes 5 s raises ConditionKeeperStuck. Calls on the old one fail with the cause, or with ErrClosed.
//
// The keeper does the same when the subscription of a [Durable] ends with ErrStateMachine, as after a failed
// transaction. The new subscription resumes from the stored position.
//
// ctx bounds only the first opening, which is repeated if a rebuild interrupts it. KeepOpen returns its other
// errors, including ErrDeleted. The error is errors.ErrUnsupported if cc is a wrapper or a mock.
func KeepOpen[H any](ctx context.Context, cc CopyCat, open func(context.Context, CopyCat) (H, error)) (*Keeper[H], error) {
	a, err := apiOf(cc)
	if err != nil {
		return nil, err
	}
	if open == nil {
		return nil, fault.Config("KeepOpen needs a function")
	}
	k, err := keeper.Start(ctx, keeper.Config[H]{
		Node: a.node.Context(), Log: node.Logger(a), Explain: a.node.Explain, Stuck: a.node.Health().Keepers.Add,
		Open: func(ctx context.Context, o *keeper.Opening) (H, error) {
			watched := a
			watched.rules.opening = o
			return open(ctx, watched)
		},
	})
	if err != nil {
		return nil, err
	}
	return &Keeper[H]{k}, nil
}

// Get returns the current handle, at the cost of a few atomic loads. It never returns one whose calls have failed
// with ErrRebuilt, ErrDeleted or ErrHistoryConflict. It waits for the next one instead, until ctx ends, and its error
// then also wraps the last cause. Under RequireQuorum it fails with ErrNoQuorum once a reopening has taken 5 s.
//
// Get also waits while the keeper resumes a [Durable] that has failed. Any other end of a subscription is permanent,
// and Get returns its cause, such as the ErrStateMachine of a state machine in memory. After Close, after Shutdown,
// and once the program has ended all the subscriptions itself, that is ErrClosed.
func (k *Keeper[H]) Get(ctx context.Context) (H, error) { return k.keeper.Get(ctx) }

// Close cancels open's context, closes the handle and ends its subscriptions, and returns the handle's error. If ctx
// ends first, that continues in the background. It may be called again, but not from open or the handle's Close.
func (k *Keeper[H]) Close(ctx context.Context) error { return k.keeper.Close(ctx) }

// Existing returns the same node, whose subscriptions create no structure. That includes those with channels and those
// of ready-made structures. A mistyped name then fails with ErrUnknownStructure, instead of giving an empty structure.
// Without a replica on this node, a subscription asks the catalog, for up to Config.JoinTimeout (ErrCatalogUnavailable).
//
// It combines with [Encrypted] and [KeepOpen]. The error is errors.ErrUnsupported if cc is a wrapper or a mock.
func Existing(cc CopyCat) (CopyCat, error) {
	a, err := apiOf(cc)
	if err != nil {
		return nil, err
	}
	a.rules.existing = true
	return a, nil
}

// subscribeRules apply to every subscription through one value of api.
type subscribeRules struct {
	existing bool
	opening  *keeper.Opening // nil outside KeepOpen
}

// subscribe makes every subscription, with channels or with a state machine.
func (a api) subscribe(ctx context.Context, s *ID, cfg engine.SubscriptionConfig, creation engine.OptionsChange) (*raftgroup.Subscription, error) {
	subscribe := a.structures.Subscribe
	if a.rules.existing || a.rules.opening.MustExist() {
		subscribe = a.structures.SubscribeExisting
	}
	cfg.Attached = a.rules.opening.OnceUsed(a.structures.NoteOpened)
	sub, err := subscribe(ctx, s, cfg, creation)
	if err == nil {
		a.rules.opening.Record(*s, sub, cfg.Machine)
	} else if errors.Is(err, ErrDeleted) {
		err = fmt.Errorf("%w; to use its ID again, call CreateDataStructure or restore a backup", err)
	}
	return sub, err
}

// refuseCreation fails while a keeper reopens through a. An undo that has just deleted the structure needs its name.
func (a api) refuseCreation(ctx context.Context, s *ID) error {
	if a.rules.opening.MustExist() {
		return a.structures.RefuseCreation(ctx, s)
	}
	return nil
}
