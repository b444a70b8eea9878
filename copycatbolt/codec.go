package copycatbolt

import (
	"bytes"
	"cmp"
	"encoding/json"
	jsonv2 "encoding/json/v2"
	"fmt"
	"maps"

	"github.com/copycat-replication/copycat"
)

// changeCodec refuses a change that it could decode only in part, because the database would keep the wrong effect.
type changeCodec[C any] struct {
	codec  copycat.Codec[C]
	isJSON bool
	isOwn  bool // of the program
}

// newChangeCodec takes the argument of WithCodec, or nil.
func newChangeCodec[C any](option any) (changeCodec[C], error) {
	codec, fits := option.(copycat.Codec[C])
	if option != nil && !fits {
		return changeCodec[C]{}, fmt.Errorf("%w: WithCodec: %T is no codec of %T", copycat.ErrInvalidOptions, option, *new(C))
	}
	codec = cmp.Or(codec, copycat.DefaultCodec[C]())
	_, isJSON := codec.(copycat.JSONCodec[C])
	return changeCodec[C]{codec: codec, isJSON: isJSON, isOwn: fits}, nil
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

func (c changeCodec[C]) decode(data []byte) (C, error) {
	if c.isOwn {
		data = bytes.Clone(data) // the codec may work in place, and the change may be decoded again
	}
	change, err := c.codec.Decode(data)
	if err == nil && c.isJSON && checkFields[C](data) != nil {
		err = checkSetFields[C](data)
	}
	return change, err
}

// checkSetFields is checkFields for the members that are not null.
func checkSetFields[C any](data []byte) error {
	var tree any
	decoder := json.NewDecoder(bytes.NewReader(data))
	decoder.UseNumber()
	if err := decoder.Decode(&tree); err != nil {
		return err
	}
	dropNullMembers(tree)
	data, err := json.Marshal(tree)
	if err != nil {
		return err
	}
	return checkFields[C](data)
}

// checkFields returns an error that names a JSON member which C lacks.
func checkFields[C any](data []byte) error { return jsonv2.Unmarshal(data, new(C), strictJSON) }

var strictJSON = jsonv2.JoinOptions(json.DefaultOptionsV1(), jsonv2.RejectUnknownMembers(true))

// dropNullMembers removes the members that are null from decoded JSON. A newer version sends those for the kinds
// of change that it does not mean. A zero value stays, because it may be what a pointer refers to.
func dropNullMembers(value any) {
	switch value := value.(type) {
	case map[string]any:
		maps.DeleteFunc(value, func(_ string, member any) bool { return member == nil })
		for _, member := range value {
			dropNullMembers(member)
		}
	case []any:
		for _, element := range value {
			dropNullMembers(element)
		}
	}
}
