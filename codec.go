package copycat

import "github.com/copycat-replication/copycat/internal/structure/roundtrip"

// Codec converts values to bytes and back. Its methods must be safe for concurrent use, and their
// results must share no memory with their arguments.
type Codec[T any] interface {
	Encode(value T) ([]byte, error)
	Decode(data []byte) (T, error)
}

// DefaultCodec stores []byte and string as they are, and every other type as JSON.
func DefaultCodec[T any]() Codec[T] {
	if c, ok := any(bytesCodec{}).(Codec[T]); ok {
		return c
	}
	if c, ok := any(stringCodec{}).(Codec[T]); ok {
		return c
	}
	return JSONCodec[T]{}
}

// JSONCodec is the Codec of encoding/json. Encode refuses a value that would lose data, and names the field: an unexported
// field that is not zero, invalid UTF-8, an integer beyond 2^53 in an `any`, a value in any other interface type, or a
// field that another one hides. It does not check fields tagged `json:"-"`, the locks of package sync, the internal fields
// of a generated protobuf message, or the inside of a type with its own methods for JSON or text, such as time.Time.
//
// An `any` comes back as JSON's own types, such as float64 for a number, an empty map with omitempty as nil, and two
// pointers to one object as two objects. A state must not need these conversions: see TypedMachine.StateCodec.
type JSONCodec[T any] struct{}

// Encode implements Codec.
func (JSONCodec[T]) Encode(value T) ([]byte, error) {
	return roundtrip.Marshal(value)
}

// Decode implements Codec.
func (JSONCodec[T]) Decode(data []byte) (T, error) {
	var value, zero T
	if err := roundtrip.Unmarshal(data, &value); err != nil {
		return zero, err
	}
	return value, nil
}

// bytesCodec never returns nil, which is not a valid proposal.
type bytesCodec struct{}

func (bytesCodec) Encode(value []byte) ([]byte, error) { return append([]byte{}, value...), nil }
func (bytesCodec) Decode(data []byte) ([]byte, error)  { return append([]byte{}, data...), nil }

type stringCodec struct{}

func (stringCodec) Encode(value string) ([]byte, error) { return []byte(value), nil }
func (stringCodec) Decode(data []byte) (string, error)  { return string(data), nil }
