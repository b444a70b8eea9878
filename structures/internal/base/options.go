package base

import (
	"fmt"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/structures"
)

// Config describes the structure to open. Each structure's options embed it.
type Config struct {
	Format         Format
	Name           string
	Placement      []copycat.AllocationOption // used only if Open creates the structure
	SessionTTL     time.Duration              // zero: the session lasts until its node is considered dead
	Subscribe      []copycat.SubscribeOption  // further options, such as a feed
	Level          copycat.ReadLevel          // how current the machine is when Open returns
	Codec          CodecOption                // for NewValues
	Limit          Limit                      // for Values.Within and Handle.ProposeWithin
	DiscardUnknown bool                       // for Values.Guarding
}

// ErrNilOption is the error of the calls that do not skip a nil option.
var ErrNilOption = fmt.Errorf("%w: nil option", structures.ErrInvalid)

// ApplyOptions returns the defaults as the options change them. It skips a nil option, and reports it as ErrNilOption.
func ApplyOptions[O any, Option ~func(*O)](defaults O, opts []Option) (_ O, err error) {
	for _, opt := range opts {
		if opt == nil {
			err = ErrNilOption
		} else {
			opt(&defaults)
		}
	}
	return defaults, err
}

// configurable is a pointer to a structure's options.
type configurable interface{ config() *Config }

func (c *Config) config() *Config { return c }

// WithPlacement adds to Config.Placement.
func WithPlacement[O configurable](placement []copycat.AllocationOption) func(O) {
	return func(o O) { o.config().Placement = append(o.config().Placement, placement...) }
}

// WithKeyring adds a keyring to Config.Subscribe.
func WithKeyring[O configurable](ring *copycat.Keyring) func(O) {
	return func(o O) { o.config().Subscribe = append(o.config().Subscribe, copycat.WithKeyring(ring)) }
}

// WithSessionTTL sets Config.SessionTTL.
func WithSessionTTL[O configurable](ttl time.Duration) func(O) {
	return func(o O) { o.config().SessionTTL = ttl }
}

// WithMaxValueBytes chooses Config.Limit.
func WithMaxValueBytes[O configurable](n int) func(O) {
	return func(o O) { o.config().Limit.Choose(n) }
}

// WithDiscardUnknown sets Config.DiscardUnknown.
func WithDiscardUnknown[O configurable]() func(O) {
	return func(o O) { o.config().DiscardUnknown = true }
}

// WithCodec sets Config.Codec.
func WithCodec[O configurable, T any](codec copycat.Codec[T]) func(O) {
	return func(o O) { o.config().Codec = Values[T]{codec: codec, custom: true} }
}
