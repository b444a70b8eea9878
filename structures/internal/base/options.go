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

// AddKeyring adds a keyring to Subscribe.
func (c *Config) AddKeyring(ring *copycat.Keyring) {
	c.Subscribe = append(c.Subscribe, copycat.WithKeyring(ring))
}

// SetCodec sets Codec.
func (c *Config) SetCodec[T any](codec copycat.Codec[T]) {
	c.Codec = Values[T]{codec: codec, custom: true}
}
