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
// field that is not zero, invalid UTF-8, a number in an `any` that a float64 would round, a value in any other interface type,
// a big.Float that would lose digits, or a field that another one hides. It does not check fields tagged `json:"-"`, the locks
// of package sync, or the internal fields of a generated protobuf message.
//
// A type's own methods for JSON or text may round or normalize a value, and leave out unexported fields. Encode refuses the
// value if an exported field, or one that the methods write, comes back as zero. JSON calls no encoding method with a pointer
// receiver on the values of a map, so store pointers there.
//
// A time comes back with its instant and offset, in UTC or a fixed zone, and never in the host's Local zone. An `any` comes
// back as JSON's own types, such as float64 for a number, an empty map with omitempty as nil, an unset json.RawMessage as null,
// and two pointers to one object as two objects. A state must not need such conversions: see TypedMachine.StateCodec.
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
