package base

import (
	"bytes"
	"fmt"
	"reflect"
	"unsafe"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/internal/structure/roundtrip"
	"github.com/copycat-replication/copycat/structures"
)

// CheckSize returns a *structures.SizeError if size exceeds limit.
func CheckSize(what string, size, limit int) error {
	if size > limit {
		return &structures.SizeError{What: what, Size: size, Limit: limit}
	}
	return nil
}

// CheckKey rejects an empty or oversized key or name.
func CheckKey(what, key string) error {
	if key == "" {
		return fmt.Errorf("%w: empty %s", structures.ErrInvalid, what)
	}
	return CheckSize(what, len(key), structures.MaxKeyBytes)
}

// CodecOption carries a codec through an option list, which has no type parameter. Nil selects the default.
type CodecOption interface{ valueType() reflect.Type }

// Values converts between a caller's values and stored bytes, with typed errors.
type Values[T any] struct {
	codec  copycat.Codec[T]
	custom bool
	limit  Limit
	shape  *roundtrip.Shape // nil unless rewrites are checked: see Guarding
}

func (Values[T]) valueType() reflect.Type { return reflect.TypeFor[T]() }

// NewValues checks that the option's codec is one for T.
func NewValues[T any](option CodecOption) (Values[T], error) {
	if option == nil {
		return Values[T]{codec: copycat.DefaultCodec[T]()}, nil
	}
	v, ok := option.(Values[T])
	switch {
	case !ok:
		return v, fmt.Errorf("%w: codec for %v, values of type %v", structures.ErrInvalid, option.valueType(), v.valueType())
	case v.codec == nil:
		return v, fmt.Errorf("%w: nil codec", structures.ErrInvalid)
	}
	return v, nil
}

// Within returns v with another limit.
func (v Values[T]) Within(l Limit) Values[T] {
	v.limit = l
	return v
}

// LeastSize returns a lower bound of a value's encoded size, without encoding it.
func (v Values[T]) LeastSize(value T) int {
	if !v.custom {
		switch value := any(&value).(type) {
		case *string:
			return len(*value)
		case *[]byte:
			return len(*value)
		}
	}
	return 0
}

// Encode encodes value and checks its size.
func (v Values[T]) Encode(value T) ([]byte, error) {
	if err := v.limit.checkValue(v.LeastSize(value)); err != nil {
		return nil, err
	}
	data, err := v.codec.Encode(value)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", structures.ErrEncode, err)
	}
	return data, v.limit.checkValue(len(data))
}

// Lend is Encode for a result that is only read, and only until the caller returns value to its owner.
func (v Values[T]) Lend(value T) ([]byte, error) {
	if data, ok := any(&value).(*[]byte); ok && !v.custom {
		return *data, v.limit.checkValue(len(*data))
	}
	return v.Encode(value)
}

// Decode decodes stored bytes. It runs user code: call it outside View and Wait.
func (v Values[T]) Decode(stored []byte) (T, error) {
	if v.custom {
		stored = bytes.Clone(stored) // a codec that works in place must not alter replicated state
	}
	return v.decode(stored)
}

// DecodeString is Decode for bytes that are stored in a string. A value of type string shares their memory, which
// nobody can change. A codec gets nil for an empty value, as it does from a decoded protobuf message.
func (v Values[T]) DecodeString(stored string) (value T, _ error) {
	if !v.custom {
		switch target := any(&value).(type) {
		case *string:
			*target = stored
			return value, nil
		case *[]byte:
			*target = []byte(stored)
			return value, nil
		}
	}
	if stored == "" {
		return v.decode(nil)
	}
	if !v.custom && roundtrip.IsPlain[T]() { // only encoding/json sees the bytes, and it neither changes nor keeps them
		return v.decode(unsafe.Slice(unsafe.StringData(stored), len(stored)))
	}
	return v.decode([]byte(stored))
}

func (v Values[T]) decode(stored []byte) (T, error) {
	value, err := v.codec.Decode(stored)
	if err != nil {
		var zero T
		return zero, fmt.Errorf("%w as %v: %w", structures.ErrDecode, v.valueType(), err)
	}
	return value, nil
}
