// Package roundtrip encodes values as JSON, and refuses those that decoding would not bring back.
//
// It decodes what it has encoded and compares the two, except for fields tagged `json:"-"`. A type with its own methods
// for JSON or text may convert a change or a stored value, but must bring a state back as it was: see methods.go.
// [Marshal] spares that work for a plain type, whose values JSON can alter only by replacing invalid UTF-8.
//
// It also handles JSON that another version of a type has written: see [Shape.Unknown] and [StateCodec].
// [Digest] compares the copies of a state, and [Clone] separates a result from it. [StateCodec.Capture] copies it for a snapshot.
package roundtrip

import (
	"encoding/json"
	"errors"
	"fmt"
	"reflect"
)

// rule says how closely the decoded value must match. No rule lets data be lost.
type rule int

const (
	// sameData accepts JSON's usual conversions: an `any` may come back as another type that holds the same
	// data, empty may become nil, and an object with two references may become two objects.
	sameData rule = iota
	// sameState accepts only that an empty slice becomes nil. Code that runs on either value behaves the same.
	sameState
	// encodedOnly is for the content of an `any` that comes back as another type. It is compared with itself,
	// which finds what the encoder skips.
	encodedOnly
)

// Marshal returns the JSON of a change or a stored value, or an error that names the part that JSON would lose.
func Marshal[T any](value T) ([]byte, error) {
	data, err := encode(&value) // by address, which finds a MarshalJSON with a pointer receiver
	if err != nil {
		return nil, blame(&value, err)
	}
	if survives(reflect.TypeFor[T](), data) {
		return data, nil
	}
	return verify(&value, data, sameData, Unmarshal[T])
}

// Unmarshal is json.Unmarshal, except that it gives no time the host's zone, and does not panic.
// The path in its error has no keys of maps, which are data.
func Unmarshal[T any](data []byte, value *T) error {
	err := decode(data, value)
	if mismatch, ok := errors.AsType[*json.UnmarshalTypeError](err); ok {
		mismatch.Field = ShapeOf[T]().withoutKeys(mismatch.Field)
	}
	return err
}

func encode(value any) (_ []byte, err error) {
	defer catchPanic(&err)
	return json.Marshal(value)
}

func decode(data []byte, pointer any) (err error) {
	defer catchPanic(&err)
	if err = json.Unmarshal(data, pointer); err == nil {
		fixZones(reflect.ValueOf(pointer).Elem(), data)
	}
	return err
}

// catchPanic turns the panic of a type's own method into an error. It must be deferred.
func catchPanic(err *error) {
	if cause := recover(); cause != nil {
		*err = fmt.Errorf("a method of the type has panicked: %v", cause)
	}
}

// verify returns data if it decodes to value.
func verify[T any](value *T, data []byte, r rule, unmarshal func([]byte, *T) error) ([]byte, error) {
	var back T
	if err := unmarshal(data, &back); err != nil {
		return nil, blame(value, fmt.Errorf("its JSON cannot be decoded again: %w", err))
	}
	if err := checkCopy(reflect.ValueOf(value), reflect.ValueOf(&back), data, r); err != nil {
		return nil, err
	}
	return data, nil
}

// checkCopy takes pointers to a value, and to the copy that its JSON has given.
func checkCopy(value, back reflect.Value, data []byte, r rule) error {
	c := comparison{rule: r}
	d := c.compare(value, back)
	if d == nil && c.memory.findShared() {
		d = c.compare(value, back) // names the field
	}
	if d != nil {
		return fmt.Errorf("(%v)%s: %w", value.Type().Elem(), d.path, d.err)
	}
	if replacesBytes(value.Interface(), data) { // in a type whose methods may convert
		return blame(value.Interface(), errUTF8)
	}
	return nil
}
