//go:build system

package procrig

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/internal/testing/long"
)

// countEncrypted adds one to an encrypted counter, and returns the sum or the error.
func countEncrypted(cc copycat.CopyCat, structure string) string {
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	ring, ringErr := copycat.NewKeyring(1, bytes.Repeat([]byte{1}, 32))
	id, err := copycat.ParseID(structure)
	if err = errors.Join(ringErr, err); err != nil {
		return err.Error()
	}
	counter, err := copycat.TypedMachine[int, int, int]{
		Apply: func(sum *int, add int, _ copycat.Commit) int { *sum += add; return *sum },
	}.Subscribe(ctx, cc, id, copycat.WithKeyring(ring))
	if err != nil {
		return err.Error()
	}
	sum, err := counter.Propose(ctx, 1)
	return fmt.Sprint(sum, errors.Join(err, counter.Unsubscribe(ctx)))
}

// TestReleaseCannotWriteToAnEncryptedStructure has a subscriber of each release without encryption try it.
func TestReleaseCannotWriteToAnEncryptedStructure(t *testing.T) {
	long.Only(t)
	forEachOf(t, []string{"0.1", "0.2"}, func(t *testing.T, old string) {
		t.Parallel()
		r := New(t, Options{DataCenters: []string{"dc1", "dc2"}, Seed: newSeed()})
		current, released := r.Nodes[0], r.Nodes[1]
		current.Start()
		s := r.Structure()
		count := func(want string) {
			t.Helper()
			if got, err := Call[string](current.Process(), "count encrypted", s.ID); err != nil || got != want {
				t.Fatalf("got %s, %v; want %s", got, err, want)
			}
		}
		count("1 <nil>")
		released.Binary = old
		released.Start()
		r.AwaitAlive(2)
		if err := released.Subscribe(s).Propose(5); err != nil {
			t.Fatal(err)
		}
		r.Wait(time.Minute, "the leader to refuse the release a replica", func() (bool, string) {
			log := current.Log()
			return strings.Contains(log, "upgrade nodes ["+released.ID+"]"), log
		})
		count("2 <nil>")
		st, err := current.Status()
		if x, _ := st.Structure(s.ID); err != nil || len(x.Members) != 1 || x.Commits > 2 {
			t.Errorf("%+v, %v", x, err)
		}
	})
}
