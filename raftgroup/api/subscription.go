package api

import (
	"io"
	"time"

	"github.com/copycat-replication/copycat/id"
)

// Provider serializes the user's data structure. See SubscriptionConfig.
type Provider func() ([]byte, error)

// SubscriptionConfig says how a subscription behaves. Zero values mean the defaults.
type SubscriptionConfig struct {
	Structure id.Structure
	// Provider is called from a goroutine of the subscription
	// before anything is delivered; and inside Consume, on the consumer's
	// goroutine. It must not be nil, unless there is a Machine.
	Provider Provider
	// AllowEmpty accepts every result of Provider or Machine as the whole state. See copycat.AllowEmpty.
	AllowEmpty bool
	// Machine takes the place of provider, propose channel and commit channel, if it
	// is not nil: the subscription calls it, and is proposed to by Send and ProposeAndWait.
	Machine StateMachine
	// Progress, if not nil, follows the Machine.
	Progress Progress
	// SessionTTL is the TTL of a Machine's sessions. Zero leaves their expiry to Config.SessionTimeout.
	SessionTTL time.Duration
	// EarlyExpiry lets a session with a TTL expire as soon as its node seems lost. See copycat.WithEarlyExpiry.
	EarlyExpiry bool
	// AcceptReplay lets a Machine go on if its replay differs from the log's digest. See copycat.WithAcceptReplay.
	AcceptReplay bool
	// Keyring, if not nil, encrypts the structure. See copycat.WithKeyring.
	Keyring *Keyring
	// Relay subscribes a Machine to an encrypted structure without a keyring. It gets ciphertext, makes no
	// snapshots, and may propose one result of Replay.Seal.
	Relay bool
	// MaxProposal bounds one proposal, in bytes. Default 8 MiB.
	MaxProposal int
	// Window bounds the pending proposals, in bytes (each
	// counts 64 more than it has); then the propose channel blocks. It covers
	// bandwidth times delay: 32 MiB at 100 ms is 320 MB/s. Default 32 MiB.
	Window int64
	// ProposalTimeout voids a proposal that is not committed after that long.
	// Zero means never.
	ProposalTimeout time.Duration
	// SlowConsumerAfter is how long the consumer may leave the commit channel
	// full before a warning. Default 10 s.
	SlowConsumerAfter time.Duration
	// SlowProviderAfter is how long the provider may take before a warning. Default 30 s.
	SlowProviderAfter time.Duration
	// Join has a replica got (Host.Join) if there is none here when the
	// subscription begins, and none on its way: a caller that has looked for one
	// before cannot know that it is here still.
	Join bool
	// Attached, if not nil, is told the group whose replica the subscription has begun to use. It must not block.
	Attached func(id.Group)
	// Passive has the subscription wait for a replica that comes by itself: if
	// the one here is removed, none is got in its place for its sake.
	Passive bool
}

// StateMachine is the user's data structure, driven by its subscription. Apply,
// Capture and Restore are called by one goroutine at a time. See
// copycat.StateMachine for the contract.
type StateMachine interface {
	Apply(first uint64, changes [][]byte) (results []any)
	Capture() (write func(io.Writer) error, err error)
	Restore(from io.Reader) error
}

// SubscriptionObstacles says, by structure, why subscriptions on a host receive nothing.
type SubscriptionObstacles struct {
	// NoReplica lists those that wait for a replica, with the error of the last attempt
	// to get one; nil if none has failed.
	NoReplica map[id.Structure]error
	// Downloading lists those of NoReplica whose snapshot is being fetched, unless the last attempt has brought nothing.
	Downloading map[id.Structure]bool
	// NoSession lists those that the group refuses with ErrTooManySessions.
	NoSession map[id.Structure]error
	// Slow lists those whose consumer or state machine is stalled now, with ErrSlowConsumer.
	Slow map[id.Structure]error
	// Reloading lists those that load one snapshot after another without catching up, with ErrSlowConsumer.
	Reloading map[id.Structure]error
	// NoBase lists those whose provider fails to give the initial state, which blocks all commits.
	NoBase map[id.Structure]error
	// Provider lists those whose provider, Capture or Restore failed at its last call after that.
	Provider map[id.Structure]error
	// Failed lists those that a state machine ended with ErrStateMachine, until the next Subscribe.
	Failed map[id.Structure]error
	// ShortDelay lists those that do receive changes, but whose read delay is too short for local reads here.
	ShortDelay map[id.Structure]ShortDelay
	// Rotation lists those that do receive changes, but whose key rotation waits for other subscribers.
	Rotation map[id.Structure]error
	// UnreadErrors lists those that do receive changes, but cannot propose until their error channel is read.
	UnreadErrors map[id.Structure]error
	// NoState lists those of Provider whose copy has no state, because Restore keeps failing.
	NoState map[id.Structure]error
	// Incomplete lists those that do receive changes, but have dropped data that their program does not know.
	Incomplete map[id.Structure]error
}
