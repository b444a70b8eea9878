package structures_test

import (
	"testing"

	"github.com/copycat-replication/copycat"
	rig "github.com/copycat-replication/copycat/internal/testing/modelrig"
	"github.com/copycat-replication/copycat/internal/testing/virtual"
	"github.com/copycat-replication/copycat/structures/election"
	"github.com/copycat-replication/copycat/structures/eventlog"
	"github.com/copycat-replication/copycat/structures/group"
	"github.com/copycat-replication/copycat/structures/kv"
	"github.com/copycat-replication/copycat/structures/queue"
	"github.com/copycat-replication/copycat/structures/sharded"
	"github.com/copycat-replication/copycat/structures/value"
)

// nilProbe encodes every value as nil, and decodes to whether it was given nil.
type nilProbe struct{}

func (nilProbe) Encode(bool) ([]byte, error)      { return nil, nil }
func (nilProbe) Decode(data []byte) (bool, error) { return data == nil, nil }

func TestCodecGetsNilBack(t *testing.T) {
	t.Parallel()
	virtual.Run(t, virtual.Options{Nodes: 1}, func(t *testing.T, c *virtual.Cluster) {
		ctx, cc, probe := t.Context(), c.Node(0), nilProbe{}
		gotNil := map[string]bool{}

		m := rig.Must(kv.Open[bool](ctx, cc, "map", kv.WithCodec(probe)))(t)
		put := rig.Must(m.Put(ctx, "key", false))(t)
		gotNil["map"] = rig.Must(m.Get(ctx, "key"))(t).Value
		gotNil["previous entry"] = rig.Must(rig.Must(m.Put(ctx, "key", false))(t).Previous())(t).Value
		for e, err := range m.Watch(ctx, kv.Span{}, put.Revision) {
			rig.Is(t, err, nil)
			gotNil["watch"] = e.New.Value
			break
		}

		s := rig.Must(sharded.Open[bool](ctx, cc, "store", sharded.WithShards(1), sharded.WithCodec(probe)))(t)
		rig.Must(s.Put(ctx, "key", false))(t)
		stored, _, err := s.Get(ctx, "key", copycat.Linearizable)
		rig.Is(t, err, nil)
		gotNil["store"] = stored.Value
		rig.Is(t, s.Close(ctx), nil)

		v := rig.Must(value.Open[bool](ctx, cc, "value", value.WithCodec(probe)))(t)
		rig.Must(v.Set(ctx, false))(t)
		gotNil["value"] = rig.Must(v.Get(ctx))(t).Value

		q := rig.Must(queue.Open[bool](ctx, cc, "queue", queue.WithCodec(probe)))(t)
		rig.Must(q.Put(ctx, false))(t)
		gotNil["queue"] = rig.Must(q.Take(ctx))(t).Value

		e := rig.Must(election.Open[bool](ctx, cc, "election", election.WithCodec(probe)))(t)
		rig.Must(e.Campaign(ctx, false))(t)
		gotNil["election"] = rig.Must(e.Leader(ctx))(t).Value

		g := rig.Must(group.Open[bool](ctx, cc, "group", group.WithCodec(probe)))(t)
		rig.Must(g.Join(ctx, "member", false))(t)
		gotNil["group"] = rig.Must(g.List(ctx))(t)[0].Metadata

		for where, isNil := range gotNil {
			if !isNil {
				t.Errorf("%s: the codec got empty bytes", where)
			}
		}

		// An event log has always passed empty bytes for a newly appended event, and codecs may rely on that.
		l := rig.Must(eventlog.Open[bool](ctx, cc, "log", eventlog.WithCodec(probe)))(t)
		rig.Must(l.Append(ctx, false))(t)
		var events []bool
		for e, err := range l.Read(ctx, eventlog.Oldest) {
			rig.Is(t, err, nil)
			events = append(events, e.Value)
		}
		if len(events) != 1 || events[0] {
			t.Errorf("log: the codec got nil: %v", events)
		}
	})
}
