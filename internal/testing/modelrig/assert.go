package modelrig

import (
	"errors"
	"iter"
	"reflect"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"
)

// Must returns a function that gives the value, or ends the test after an error.
func Must[T any](value T, err error) func(testing.TB) T {
	return func(t testing.TB) T {
		t.Helper()
		Is(t, err, nil)
		return value
	}
}

// Err drops a call's value.
func Err[T any](_ T, err error) error { return err }

// Is ends the test unless err matches want, which may be nil.
func Is(t testing.TB, err, want error) {
	t.Helper()
	if !errors.Is(err, want) {
		t.Fatalf("got error %v, want %v", err, want)
	}
}

// Equal ends the test unless the values are deeply equal. Nil equals empty.
func Equal[T any](t testing.TB, got, want T) {
	t.Helper()
	if reflect.DeepEqual(got, want) {
		return
	}
	if diff := cmp.Diff(want, got, cmpopts.EquateEmpty(), cmp.Exporter(func(reflect.Type) bool { return true })); diff != "" {
		t.Fatalf("-want +got:\n%s", diff)
	}
}

// Eventually polls until ok returns true.
func Eventually(t testing.TB, ok func() bool) {
	t.Helper()
	deadline := time.Now().Add(patience)
	for tick := time.Tick(time.Millisecond); !ok(); <-tick {
		if time.Now().After(deadline) {
			t.Fatal("the condition never held")
		}
	}
}

// Go starts a call, and returns a function that waits for its result.
func Go[T any](call func() (T, error)) func() (T, error) {
	var value T
	var err error
	done := make(chan struct{})
	go func() {
		defer close(done)
		value, err = call()
	}()
	return func() (T, error) {
		<-done
		return value, err
	}
}

// ErrEnded is what Pull's function returns after the last element.
var ErrEnded = errors.New("the sequence has ended")

// Pull returns a function that gives the next element of a sequence.
func Pull[T any](t testing.TB, seq iter.Seq2[T, error]) func() (T, error) {
	next, stop := iter.Pull2(seq)
	t.Cleanup(stop)
	return func() (T, error) {
		value, err, ok := next()
		if !ok {
			err = ErrEnded
		}
		return value, err
	}
}
