package eventlog

import (
	"math"
	"testing"

	"github.com/copycat-replication/copycat/internal/testing/modelrig"
	"github.com/copycat-replication/copycat/structures/internal/base"
	"github.com/copycat-replication/copycat/structures/internal/eventlogpb"
)

// The driver keeps restoring the machine from snapshots, which store no offset for each event.
func TestOffsetsAcrossEpochs(t *testing.T) {
	modelrig.Seeds(t, func(t *testing.T, seed uint64) {
		m := newMachine()
		d := modelrig.NewDriver[result](t, seed, base.NewReplica(format, m), base.NewReplica(format, newMachine()))
		apply := func(cmd *eventlogpb.Command) result { return d.Apply(1, modelrig.Must(format.Command(cmd))(t)) }
		const retained = 8
		apply(&eventlogpb.Command{Op: eventlogpb.Command_SET_RETENTION, Retention: &eventlogpb.Retention{MaxBytes: retained * EventOverhead}})
		var offsets, lost []uint64
		for step := range uint64(100) {
			if d.IntN(4) == 0 {
				lost = append(lost, m.next+1)
				d.BeginEpoch(1000 * (step + 1))
			} else {
				offsets = append(offsets, apply(&eventlogpb.Command{Op: eventlogpb.Command_APPEND, Values: [][]byte{nil}}).offset)
			}
			for i, offset := range offsets {
				page, err := m.page(offset+1, math.MaxUint64)
				if len(offsets)-i-1 > retained {
					modelrig.Is(t, err, ErrTruncated)
					continue
				}
				modelrig.Is(t, err, nil)
				modelrig.Equal(t, len(page), len(offsets)-i-1)
				for j, r := range page {
					modelrig.Equal(t, r.offset, offsets[i+1+j])
				}
			}
			for _, offset := range lost {
				modelrig.Is(t, modelrig.Err(m.page(offset, math.MaxUint64)), ErrTruncated)
			}
		}
	})
}
