package publicapi

import (
	"context"
	"io"
	"testing"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/copycattest"
	"github.com/copycat-replication/copycat/internal/testing/long"
	rig "github.com/copycat-replication/copycat/internal/testing/modelrig"
)

// textSender proposes a change without waiting for it.
type textSender func(change []byte)

func TestChangesOutliveAnExpiredSession(t *testing.T) {
	long.Medium(t)
	type opener func(context.Context, *testing.T, copycat.CopyCat) textSender
	machine := func(opts ...copycat.SubscribeOption) opener {
		return func(ctx context.Context, t *testing.T, cc copycat.CopyCat) textSender {
			sub := rig.Must(copycat.SubscribeWith(ctx, cc, textID, deafMachine{}, opts...))(t)
			return func(change []byte) { rig.Is(t, sub.Send(ctx, change), nil) }
		}
	}
	for name, tc := range map[string]struct {
		open opener
		want string
	}{
		"plain channels": {func(_ context.Context, t *testing.T, cc copycat.CopyCat) textSender {
			proposals, _, _, _, err := cc.SubscribeToDataStructure(textID, func() ([]byte, error) { return nil, nil })
			rig.Is(t, err, nil)
			return func(change []byte) { proposals <- change }
		}, "abcde"},
		"handle": {func(ctx context.Context, t *testing.T, cc copycat.CopyCat) textSender {
			writer := openWriter(ctx, t, cc)
			return func(change []byte) { writer.Proposals() <- change }
		}, "abcde"},
		"Propose of a handle": {func(ctx context.Context, t *testing.T, cc copycat.CopyCat) textSender {
			writer := openWriter(ctx, t, cc)
			return func(change []byte) { go func() { _ = writer.Propose(ctx, change) }() }
		}, "abcde"},
		"Propose that has given up": {func(ctx context.Context, t *testing.T, cc copycat.CopyCat) textSender {
			writer := openWriter(ctx, t, cc)
			return func(change []byte) { _ = writer.Propose(forASecond(t), change) }
		}, "ae"},
		"Send":             {machine(), "abcde"},
		"Send under a TTL": {machine(copycat.WithSessionTTL(time.Minute)), "ae"},
	} {
		t.Run(name, func(t *testing.T) {
			simulate(t, 3, func(ctx context.Context, t *testing.T, c *copycattest.Simulation) {
				reader, send := runText(ctx, t, c.Node(0)), tc.open(ctx, t, c.Node(2))
				sendAndWait := func(letter string, pause time.Duration) {
					send([]byte(letter))
					time.Sleep(pause)
				}
				sendAndWait("a", time.Second)
				c.Isolate(2)
				sendAndWait("b", 3*time.Minute)
				st, _ := c.Node(0).DataStructureStatus(textID)
				rig.Equal(t, st.Sessions, 1)
				sendAndWait("c", time.Second)
				sendAndWait("d", time.Second)
				c.Heal()
				time.Sleep(time.Minute)
				sendAndWait("e", time.Second)
				rig.Equal(t, reader.current(ctx, t), tc.want)
			})
		})
	}
}

// deafMachine ignores all changes.
type deafMachine struct{}

func (deafMachine) Apply(uint64, [][]byte) []any { return nil }
func (deafMachine) Restore(io.Reader) error      { return nil }
func (deafMachine) Capture() (func(io.Writer) error, error) {
	return func(io.Writer) error { return nil }, nil
}
