package memstore

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"testing"
)

// Subject is archive.Store.
type Subject interface {
	Create(ctx context.Context, name string, data []byte) error
	Read(ctx context.Context, name string) ([]byte, error)
	List(ctx context.Context, prefix, after string) ([]string, error)
	Delete(ctx context.Context, name string) error
}

// Conformance checks the contract of archive.Store. open returns an empty store.
func Conformance(t *testing.T, open func(t *testing.T) Subject) {
	for name, check := range map[string]func(*testing.T, Subject){
		"objects": checkObjects, "race": checkRace, "listing": checkListing, "canceled": checkCanceled,
	} {
		t.Run(name, func(t *testing.T) { check(t, open(t)) })
	}
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func checkObjects(t *testing.T, s Subject) {
	ctx := t.Context()
	for _, size := range []int{0, 1, 17 << 20} {
		name, data := fmt.Sprintf("a b+c/größe=%d", size), make([]byte, size)
		_, _ = rand.NewChaCha8([32]byte{}).Read(data) // it never fails
		if _, err := s.Read(ctx, name); !errors.Is(err, fs.ErrNotExist) {
			t.Fatalf("read %s before its creation: %v", name, err)
		}
		must(t, s.Create(ctx, name, data))
		if err := s.Create(ctx, name, []byte("other")); !errors.Is(err, fs.ErrExist) {
			t.Fatalf("create %s again: %v", name, err)
		}
		got, err := s.Read(ctx, name)
		if err != nil || !bytes.Equal(got, data) {
			t.Fatalf("read %s: %d bytes, %v", name, len(got), err)
		}
		if names := listAll(t, s, "a b+", ""); !slices.Equal(names, []string{name}) {
			t.Fatalf("listed %q, want %q", names, name)
		}
		must(t, s.Delete(ctx, name))
		must(t, s.Delete(ctx, name))
		if _, err := s.Read(ctx, name); !errors.Is(err, fs.ErrNotExist) {
			t.Fatalf("read %s after its deletion: %v", name, err)
		}
		must(t, s.Create(ctx, name, []byte("a deletion frees the name")))
		must(t, s.Delete(ctx, name))
	}
}

// checkRace lets eight writers create one name. Exactly one succeeds, and the object is that writer's.
func checkRace(t *testing.T, s Subject) {
	for round := range 5 {
		name, errs := fmt.Sprintf("race/%d/object", round), make([]error, 8)
		var writers sync.WaitGroup
		for i := range errs {
			writers.Go(func() { errs[i] = s.Create(t.Context(), name, bytes.Repeat([]byte{byte(i)}, 4096)) })
		}
		writers.Wait()
		got, err := s.Read(t.Context(), name)
		must(t, err)
		if len(got) != 4096 || bytes.Count(got, got[:1]) != len(got) {
			t.Fatalf("%s is not the whole object of one writer", name)
		}
		for i, err := range errs {
			if won := i == int(got[0]); won && err != nil || !won && !errors.Is(err, fs.ErrExist) {
				t.Errorf("%s has the object of writer %d, and writer %d got: %v", name, got[0], i, err)
			}
		}
	}
}

// checkListing lists as an archive does: whole folders, none of which is the start of a name that sorts before its slash.
func checkListing(t *testing.T, s Subject) {
	checkLists(t, s,
		[]string{"A-1/checkpoint/01-5", "A-1/data/01-X-0", "A-1/data/01-X-1", "A-1/data/01-X-10", "A-1/round/01", "A-1/round/02", "A-12/round/01", "A-1_1/round/01", "B-1/round/01", "id"},
		[]string{"", "A-1/", "A-1/data/", "A-1/round/", "none/"},
		[]string{"", "A-1/~", "A-12/~", "A-1_1/~", "B-1/~", "A-1/data/01~", "A-1/round/01~", "z"})
}

// ByteOrder checks the listing of any names and prefixes in an empty store. An archive does not need that, and a
// server that lists folder by folder, as SeaweedFS does, fails it.
func ByteOrder(t *testing.T, s Subject) {
	// "-" and "." sort before "/", and "0" after it.
	checkLists(t, s,
		[]string{"a-b", "a.b/1", "a/1", "a/10/x", "a/2", "a0", "b/c/d/1", "b/c/d/2", "c"},
		[]string{"", "a", "a/", "a/1", "b/c", "b/c/d/2", "none/"},
		[]string{"", "a/10/w", "b", "z"})
}

func checkLists(t *testing.T, s Subject, all, prefixes, afters []string) {
	if names := listAll(t, s, "", ""); len(names) > 0 {
		t.Fatalf("an empty store lists %q", names)
	}
	for _, name := range slices.Backward(all) {
		must(t, s.Create(t.Context(), name, nil))
	}
	for _, prefix := range prefixes {
		for _, after := range slices.Concat(afters, all) {
			want := slices.DeleteFunc(slices.Clone(all), func(name string) bool { return !strings.HasPrefix(name, prefix) || name <= after })
			if got := listAll(t, s, prefix, after); !slices.Equal(got, want) {
				t.Errorf("prefix %q after %q: %q, want %q", prefix, after, got, want)
			}
		}
	}
}

func listAll(t *testing.T, s Subject, prefix, after string) (names []string) {
	t.Helper()
	for {
		page, err := s.List(t.Context(), prefix, after)
		must(t, err)
		if len(page) == 0 {
			return names
		}
		if page[0] <= after {
			t.Fatalf("the page after %q starts with %q", after, page[0])
		}
		names, after = append(names, page...), page[len(page)-1]
	}
}

// checkCanceled makes sure that a canceled request looks neither like a missing object nor like the end of a listing.
func checkCanceled(t *testing.T, s Subject) {
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	_, read := s.Read(ctx, "x")
	_, list := s.List(ctx, "", "")
	for op, err := range map[Op]error{Create: s.Create(ctx, "x", nil), Read: read, List: list, Delete: s.Delete(ctx, "x")} {
		if !errors.Is(err, context.Canceled) {
			t.Errorf("%s: %v", op, err)
		}
	}
}
