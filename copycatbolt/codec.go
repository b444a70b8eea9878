package copycatbolt

import (
	"bytes"
	"cmp"
	"fmt"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/internal/structure/roundtrip"
)

// changeCodec refuses a change that it could decode only in part, because the database would keep the wrong effect.
type changeCodec[C any] struct {
	codec  copycat.Codec[C]
	isJSON bool
	// runsOwnCode says that decoding calls the program, which may keep or modify the bytes.
	runsOwnCode bool
}

// newChangeCodec takes the argument of WithCodec, or nil.
func newChangeCodec[C any](option any) (changeCodec[C], error) {
	codec, fits := option.(copycat.Codec[C])
	if option != nil && !fits {
		return changeCodec[C]{}, fmt.Errorf("%w: WithCodec: %T is no codec of %T", copycat.ErrInvalidOptions, option, *new(C))
	}
	codec = cmp.Or(codec, copycat.DefaultCodec[C]())
	_, isJSON := codec.(copycat.JSONCodec[C])
	runsOwnCode := fits
	if isJSON {
		runsOwnCode = roundtrip.HasUnmarshaler[C]()
	}
	return changeCodec[C]{codec: codec, isJSON: isJSON, runsOwnCode: runsOwnCode}, nil
}

// encode refuses a change that the program cannot decode, which would stop all its copies.
func (c changeCodec[C]) encode(change C) ([]byte, error) {
	data, err := c.codec.Encode(change)
	if err == nil {
		_, err = c.decode(data)
	}
	if err != nil {
		return nil, fmt.Errorf("%w: encode change: %w", copycat.ErrCodec, err)
	}
	if data == nil {
		data = []byte{}
	}
	return data, nil
}

// decode neither keeps nor modifies data, which is borrowed from the log and may be decoded again.
func (c changeCodec[C]) decode(data []byte) (C, error) {
	input := data
	if c.runsOwnCode {
		input = bytes.Clone(data)
	}
	change, err := c.codec.Decode(input)
	if err != nil || !c.isJSON {
		return change, err
	}
	// A newer version sends null for the kinds of change that it does not mean.
	if field, found := roundtrip.ShapeOf[C]().Unknown(data, roundtrip.NotNull); found {
		return change, fmt.Errorf("%T lacks the field %q", change, field)
	}
	return change, nil
}
