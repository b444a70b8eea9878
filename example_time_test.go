package copycat_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log"
	"testing"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/copycattest"
	"github.com/copycat-replication/copycat/internal/testing/long"
)

// seat is held by one session, for ten minutes at most.
type seat struct {
	Holder copycat.SessionID
	Until  time.Time
}

// ApplyCommit treats each change as a request for the seat, and returns the holder.
func (s *seat) ApplyCommit(c copycat.Commit, changes [][]byte) (results []any) {
	for range changes {
		if s.Holder == 0 {
			s.Holder, s.Until = c.Session, c.Time.Add(10*time.Minute)
		}
		results = append(results, s.Holder)
	}
	return results
}

func (s *seat) NextDeadline() time.Time { return s.Until }

func (s *seat) OnTimer(copycat.Commit) { *s = seat{} }

func (s *seat) OnSession(c copycat.Commit, change copycat.SessionChange) {
	if change != copycat.SessionOpened && c.Session == s.Holder {
		*s = seat{}
	}
}

// Apply completes StateMachine. ApplyCommit is called in its place.
func (s *seat) Apply(uint64, [][]byte) []any { return nil }

func (s *seat) Capture() (func(io.Writer) error, error) {
	state := *s
	return func(w io.Writer) error { return json.NewEncoder(w).Encode(state) }, nil
}

func (s *seat) Restore(from io.Reader) error {
	*s = seat{}
	if err := json.NewDecoder(from).Decode(s); !errors.Is(err, io.EOF) {
		return err
	}
	return nil
}

func ExampleWithSessionTTL() {
	cc, stop := startExampleNode()
	defer stop()
	ctx := context.Background()

	sub, err := copycat.SubscribeWith(ctx, cc, copycat.NamedID("seat"), &seat{}, copycat.WithSessionTTL(30*time.Second))
	if err != nil {
		log.Fatal(err)
	}
	session, err := sub.Session(ctx)
	if err != nil {
		log.Fatal(err)
	}
	holder, err := sub.Propose(ctx, []byte("take"))
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println("mine:", holder == session.ID())

	if err := sub.Unsubscribe(ctx); err != nil {
		log.Fatal(err)
	}
	<-session.Done()
	fmt.Println("ended:", errors.Is(session.Err(), copycat.ErrSessionEnded))
	// Output:
	// mine: true
	// ended: true
}

func TestSeatIsFreedByTimeAndByExpiry(t *testing.T) {
	long.Medium(t)
	t.Parallel()
	cluster := copycattest.StartCluster(t, 3)
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	subscribe := func(node int, ttl time.Duration) (*copycat.Subscription, error) {
		return copycat.SubscribeWith(ctx, cluster.Nodes[node], copycat.NamedID("seat"), &seat{}, copycat.WithSessionTTL(ttl))
	}
	take := func(node int, want bool) *copycat.Session {
		t.Helper()
		sub, err := subscribe(node, time.Minute)
		if err != nil {
			t.Fatal(err)
		}
		session, err := sub.Session(ctx)
		if err != nil {
			t.Fatal(err)
		}
		if holder, err := sub.Propose(ctx, []byte("take")); err != nil || (holder == session.ID()) != want {
			t.Fatalf("session %d got %v, %v", session.ID(), holder, err)
		}
		return session
	}
	for _, ttl := range []time.Duration{-1, 0, time.Second - 1, 1 << 62} {
		if _, err := subscribe(0, ttl); !errors.Is(err, copycat.ErrInvalidOptions) {
			t.Errorf("TTL %s: %v", ttl, err)
		}
	}
	first := take(0, true)
	take(1, false)
	cluster.AdvanceTime(10 * time.Minute)
	second := take(1, true)
	cluster.ExpireSessions(1)
	take(2, true)
	if first.Err() != nil || !errors.Is(second.Err(), copycat.ErrSessionEnded) {
		t.Errorf("the sessions have %v and %v", first.Err(), second.Err())
	}
}

// forgetfulSeat loses its deadline in a snapshot.
type forgetfulSeat struct{ seat }

func (s *forgetfulSeat) Capture() (func(io.Writer) error, error) {
	return (&seat{Holder: s.Holder}).Capture()
}

func TestCheckStateMachineFindsALostDeadline(t *testing.T) {
	t.Parallel()
	if err := copycattest.CheckStateMachine(func() *seat { return &seat{} }, func(s *seat) any { return s.Holder }, []byte("take")); err != nil {
		t.Error(err)
	}
	if copycattest.CheckStateMachine(func() *forgetfulSeat { return &forgetfulSeat{} }, func(s *forgetfulSeat) any { return s.Holder }, []byte("take")) == nil {
		t.Error("a snapshot without the deadline passed")
	}
}
