package publicapi

import (
	"context"
	"io"
	"strings"
	"testing"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/copycattest"
	"github.com/copycat-replication/copycat/internal/testing/long"
	rig "github.com/copycat-replication/copycat/internal/testing/modelrig"
)

const oversized = 33 << 20

func expectRefusal(ctx context.Context, t *testing.T, cc copycat.CopyCat, m copycat.StateMachine) {
	t.Helper()
	sub, err := openTape(ctx, cc, m)
	rig.Is(t, err, copycat.ErrExistingData)
	rig.Equal(t, strings.Contains(err.Error(), "CreateFromSnapshot"), true)
	expectOnErrors(t, sub.Errors(), copycat.ErrExistingData)
	rig.Is(t, sub.Unsubscribe(ctx), nil)
}

// expectOwnDataRefused wants the refusal from Subscribe itself.
func expectOwnDataRefused(ctx context.Context, t *testing.T, cc copycat.CopyCat, m copycat.StateMachine) {
	t.Helper()
	err := rig.Err(copycat.SubscribeWith(ctx, cc, tapeID, m))
	rig.Is(t, err, copycat.ErrExistingData)
	rig.Equal(t, strings.Contains(err.Error(), "CreateFromSnapshot"), true)
}

// unreadableTape cannot capture its state before it is restored.
type unreadableTape struct{ *tape }

func (d unreadableTape) Capture() (func(io.Writer) error, error) { panic("a table is missing") }

// ownerInMemory is no Durable, but has HasOwnData.
type ownerInMemory struct {
	copycat.StateMachine
	copycat.DataOwner
}

func TestExistingDataIsRefused(t *testing.T) {
	simulate(t, 3, func(ctx context.Context, t *testing.T, c *copycattest.Simulation) {
		expectAllRefused := func(cc copycat.CopyCat) {
			for _, size := range []int{1, 1 << 20} {
				existing := ownTapeOf(size)
				for _, m := range []copycat.StateMachine{existing, unreadableTape{existing}, ownerInMemory{existing, existing}} {
					expectOwnDataRefused(ctx, t, cc, m)
				}
				rig.Equal(t, len(existing.content()), size)
			}
		}
		expectAllRefused(c.Node(1))
		home := rig.Must(openTape(ctx, c.Node(0), &tape{}))(t)
		expectAllRefused(c.Node(1))

		rig.Must(home.Propose(ctx, make([]byte, 500_000)))(t)
		rig.Is(t, copycat.TakeSnapshot(ctx, c.Node(0), tapeID), nil)
		c.Crash(1)
		expectAllRefused(c.Start(1))

		// A crash inside Restore has left a part of the data, and no position. The structure may have shrunk since.
		for _, torn := range []*tape{tapeOf(400_000), tapeOf(500_000), tapeOf(1 << 20), tapeOf(oversized)} {
			rig.Must(openTape(ctx, c.Node(1), torn))(t)
			rig.Equal(t, torn.content() == string(make([]byte, 500_000)), true)
		}
		rig.Must(openTape(ctx, c.Node(1), unreadableTape{tapeOf(400_000)}))(t)
	})
}

// The author must notice the missing method on a database that has a position, and not on the next new disk.
func TestDurableNeedsHasOwnData(t *testing.T) {
	simulate(t, 1, func(ctx context.Context, t *testing.T, c *copycattest.Simulation) {
		resuming := &tape{}
		first := rig.Must(openTape(ctx, c.Node(0), resuming))(t)
		rig.Must(first.Propose(ctx, []byte("a")))(t)
		rig.Is(t, first.Unsubscribe(ctx), nil)
		for _, d := range []*tape{resuming, {}} {
			without := struct {
				copycat.StateMachine
				copycat.Durable
			}{d, d}
			err := rig.Err(copycat.SubscribeWith(ctx, c.Node(0), tapeID, without))
			rig.Is(t, err, copycat.ErrStateMachine)
			rig.Equal(t, strings.Contains(err.Error(), "HasOwnData"), true)
		}
	})
}

func TestOversizedStateIsRefused(t *testing.T) {
	long.Medium(t)
	simulate(t, 3, func(ctx context.Context, t *testing.T, c *copycattest.Simulation) {
		existing := tapeOf(oversized)
		expectRefusal(ctx, t, c.Node(0), existing) // it cannot become the base
		expectRefusal(ctx, t, c.Node(0), tapeInMemory{existing})
		rig.Must(openTape(ctx, c.Node(1), &tape{}))(t)
		expectRefusal(ctx, t, c.Node(0), tapeInMemory{existing}) // it cannot be a copy
		rig.Is(t, importTape(ctx, c.Node(0), tapeOf(1)), copycat.ErrExists)
		rig.Equal(t, len(existing.content()), oversized)
	})
}

func TestOversizedChannelStateIsRefused(t *testing.T) {
	simulate(t, 1, func(ctx context.Context, t *testing.T, c *copycattest.Simulation) {
		state := make([]byte, oversized)
		for attempt := range 2 { // the second one finds the empty base
			_, commits, errs, _, err := c.Node(0).SubscribeToDataStructure(tapeID, func() ([]byte, error) { return state, nil })
			rig.Is(t, err, nil)
			if attempt == 0 {
				expectOnErrors(t, errs, copycat.ErrBaseTooLarge)
				rig.Must(openTape(ctx, c.Node(0), &tape{}))(t)
			}
			expectOnErrors(t, errs, copycat.ErrExistingData)
			_, delivered := <-commits
			rig.Equal(t, delivered, false)
		}
	})
}

// The structure has no snapshot, so each state is far larger than the base that it restores.
func TestStateFromTheLogIsNoExistingData(t *testing.T) {
	long.Medium(t)
	simulate(t, 4, func(ctx context.Context, t *testing.T, c *copycattest.Simulation) {
		kept := &tape{}
		home := rig.Must(openTape(ctx, c.Node(0), tapeInMemory{kept}))(t)
		for len(kept.content()) < oversized {
			rig.Must(home.Propose(ctx, make([]byte, 1_000_000)))(t)
		}
		rig.Is(t, home.Unsubscribe(ctx), nil)
		rig.Must(openTape(ctx, c.Node(0), tapeInMemory{kept}))(t)
		rig.Must(openTape(ctx, c.Node(2), tapeOf(1<<20)))(t) // a crash has interrupted its Restore

		c.Crash(1)
		state := []byte(kept.content())
		for _, cc := range []copycat.CopyCat{c.Start(1), c.Node(3)} {
			_, commits, errs, _, err := cc.SubscribeToDataStructure(tapeID, func() ([]byte, error) { return state, nil })
			rig.Is(t, err, nil)
			if _, delivered := <-commits; !delivered {
				t.Errorf("a copy on channels is refused: %v", <-errs)
			}
		}
	})
}

func TestImportAfterAFailedSubscription(t *testing.T) {
	long.Medium(t)
	simulate(t, 3, func(ctx context.Context, t *testing.T, c *copycattest.Simulation) {
		existing, other := tapeOf(oversized), &tape{}
		rig.Is(t, rig.Err(openTape(ctx, c.Node(0), existing)), copycat.ErrExistingData)
		c.Kill(0)
		rig.Is(t, importTape(ctx, c.Start(0), existing), nil)
		rig.Must(rig.Must(openTape(ctx, c.Node(0), existing))(t).Propose(ctx, []byte("a")))(t)
		rig.Must(openTape(ctx, c.Node(1), other))(t)
		rig.Equal(t, len(other.content()), oversized+1)
		rig.Is(t, importTape(ctx, c.Node(2), tapeOf(1)), copycat.ErrExists)
	})
}

// An import that races with the first subscriber either fails, or precedes its base. No confirmed write is lost.
func TestImportSparesAStructureThatStartsMeanwhile(t *testing.T) {
	long.Medium(t)
	simulate(t, 3, func(ctx context.Context, t *testing.T, c *copycattest.Simulation) {
		for a := range 3 {
			c.SetLatency(a, (a+1)%3, 5*time.Millisecond)
		}
		imports, writes := 0, 0
		for lead := -60 * time.Millisecond; lead < 120*time.Millisecond; lead += 4 * time.Millisecond {
			rig.Is(t, c.Node(0).CreateDataStructure(ctx, tapeID), nil)
			time.Sleep(2 * time.Second)
			imported := rig.Go(func() (bool, error) {
				time.Sleep(lead)
				return importTape(ctx, c.Node(2), tapeOf(1)) == nil, nil
			})
			time.Sleep(-lead)
			d := &tape{}
			sub, err := openTape(ctx, c.Node(1), tapeInMemory{d})
			if err == nil {
				_, err = sub.Propose(ctx, []byte("a"))
			}
			wroteFirst := err == nil && d.content() == "a"
			switch didImport := rig.Must(imported())(t); {
			case didImport && wroteFirst:
				t.Fatalf("with a lead of %s, the import has erased a confirmed write", lead)
			case didImport:
				imports++
			case wroteFirst:
				writes++
			}
			rig.Is(t, c.Node(0).DeleteDataStructure(ctx, tapeID), nil)
		}
		if imports == 0 || writes == 0 {
			t.Errorf("the import has won %d times, and the subscriber %d times", imports, writes)
		}
	})
}

// A copy that has restored only the base must not be taken for existing data after the structure has shrunk.
func TestRestoredBaseGetsAPosition(t *testing.T) {
	simulate(t, 1, func(ctx context.Context, t *testing.T, c *copycattest.Simulation) {
		rig.Must(openTape(ctx, c.Node(0), tapeOf(100_000)))(t)
		second := &tape{}
		rig.Must(openTape(ctx, c.Node(0), second))(t)
		rig.Equal(t, rig.Must(second.AppliedPosition())(t).IsZero(), false)
	})
}
