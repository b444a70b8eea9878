package value

import (
	"math"
	"testing"

	rig "github.com/copycat-replication/copycat/internal/testing/modelrig"
	"github.com/copycat-replication/copycat/structures/internal/base"
	"github.com/copycat-replication/copycat/structures/internal/valuepb"
)

func TestModel(t *testing.T) {
	rig.Seeds(t, func(t *testing.T, seed uint64) {
		format, m := base.Format{Kind: base.Value, Version: formatVersion}, newMachine()
		d := rig.NewDriver[result](t, seed, base.NewReplica(format, m), base.NewReplica(format, newMachine()))
		counts := []int64{math.MinInt64, -1, 0, 1, math.MaxInt64}
		var want valuepb.State
		generate := func() *valuepb.Command {
			return &valuepb.Command{
				Op: valuepb.Command_Op(1 + d.IntN(4)), Value: []byte{byte(d.Uint32())}, Count: counts[d.IntN(5)],
				IfRevision: want.Revision + d.Uint64N(3) - 1, IfCount: counts[d.IntN(5)],
			}
		}
		for range 400 {
			cmd := generate()
			var refusal error
			switch {
			case cmd.Op == valuepb.Command_SET_IF_REVISION && cmd.IfRevision != want.Revision,
				cmd.Op == valuepb.Command_SET_IF_COUNT && cmd.IfCount != want.Count:
				refusal = ErrConflict
			case cmd.Op != valuepb.Command_ADD:
				want = valuepb.State{Revision: want.Revision + 1, Value: cmd.Value, Count: cmd.Count}
			case cmd.Count > 0 && want.Count > math.MaxInt64-cmd.Count, cmd.Count < 0 && want.Count < math.MinInt64-cmd.Count:
				refusal = ErrOverflow
			default:
				want = valuepb.State{Revision: want.Revision + 1, Value: cmd.Value, Count: want.Count + cmd.Count}
			}
			got := d.Apply(1, rig.Must(format.Command(cmd))(t))
			rig.Is(t, got.err, refusal)
			rig.Equal(t, got.state, want)
			rig.Equal(t, m.state, want)
		}
		for range 100 {
			d.ApplyCorrupt(1, rig.Must(format.Command(generate()))(t))
		}
	})
}
