package copycat

import "encoding/json"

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

// JSONCodec is the Codec of encoding/json. It skips unexported fields, and replaces invalid UTF-8
// in strings.
type JSONCodec[T any] struct{}

// Encode implements Codec.
func (JSONCodec[T]) Encode(value T) ([]byte, error) {
	return json.Marshal(&value) // by address, which finds a MarshalJSON with a pointer receiver
}

// Decode implements Codec.
func (JSONCodec[T]) Decode(data []byte) (T, error) {
	var value, zero T
	if err := json.Unmarshal(data, &value); err != nil {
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
