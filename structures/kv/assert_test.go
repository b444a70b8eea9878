package kv

import (
	"errors"
	"iter"
	"slices"
	"testing"
)

func check(t testing.TB, err error) {
	if err != nil {
		t.Helper()
		t.Fatal(err)
	}
}

func wantError(t testing.TB, got, want error) {
	if !errors.Is(got, want) {
		t.Helper()
		t.Fatalf("got error %v, want %v", got, want)
	}
}

func equal[T comparable](t testing.TB, got, want T) {
	if got != want {
		t.Helper()
		t.Fatalf("got %+v, want %+v", got, want)
	}
}

func same[T comparable](t testing.TB, got, want []T) {
	if !slices.Equal(got, want) {
		t.Helper()
		t.Fatalf("got %+v, want %+v", got, want)
	}
}

func errorOf[T any](_ T, err error) error { return err }

const all = -1

// take returns the first n elements, or all.
func take[T any](t testing.TB, seq iter.Seq2[T, error], n int) (got []T) {
	for element, err := range seq {
		check(t, err)
		if got = append(got, element); len(got) == n {
			break
		}
	}
	return got
}

func firstError[T any](seq iter.Seq2[T, error]) error {
	for _, err := range seq {
		if err != nil {
			return err
		}
	}
	return nil
}
