package eventlog

import (
	"testing"
	"time"

	rig "github.com/copycat-replication/copycat/internal/testing/modelrig"
	"github.com/copycat-replication/copycat/structures/internal/base"
	"github.com/copycat-replication/copycat/structures/internal/eventlogpb"
)

// Release 0.9 gives this fingerprint, so the layout in memory has no effect on snapshots and digests.
func TestSnapshotsAndDigestsMatchRelease(t *testing.T) {
	d := rig.NewDriver[result](t, 1, base.NewReplica(format, newMachine()), base.NewReplica(format, newMachine()))
	apply := func(cmd *eventlogpb.Command) { rig.Is(t, d.Apply(1, rig.Must(format.Command(cmd))(t)).err, nil) }
	apply(&eventlogpb.Command{Op: eventlogpb.Command_SET_RETENTION, Retention: Retention{time.Minute, 150_000}.encode()})
	apply(&eventlogpb.Command{Op: eventlogpb.Command_SET_OFFSET, Consumer: &eventlogpb.Consumer{Name: []byte("c"), Offset: 1}})
	for step := range uint64(80) {
		values := [][]byte{rig.Bytes(d.Rand, d.IntN(2)*d.IntN(80_000))}
		for range d.IntN(60) {
			values = append(values, rig.Bytes(d.Rand, d.IntN(20)))
		}
		apply(&eventlogpb.Command{Op: eventlogpb.Command_APPEND, Values: values})
		if step%8 == 0 {
			d.Advance(time.Duration(d.IntN(90)) * time.Second)
		}
		if step%20 == 16 {
			d.BeginEpoch(step << 40)
		}
	}
	rig.Equal(t, d.Fingerprint(), "8a7d985e03bc8d2c")
}

// The fingerprint pins the snapshots and digests of format version 6: a policy, and a dormant consumer.
func TestVersion6KeepsItsFormat(t *testing.T) {
	d := rig.NewDriver[result](t, 1, base.NewReplica(format, newMachine()), base.NewReplica(format, newMachine()))
	for _, cmd := range []*eventlogpb.Command{
		appending(undecided, []byte("a"), []byte("b")), retain(Retention{MaxBytes: 100}, undecided), retain(Retention{}, undecided),
		seek("dormant", Oldest), seek("behind", 2), appending(keep, []byte("c")), retain(Retention{}, drop),
	} {
		rig.Is(t, d.Apply(1, rig.Must(format.In(base.V6).Command(cmd))(t)).err, nil)
	}
	rig.Equal(t, d.Fingerprint(), "77a818ee874fde0d")
}

// The fingerprint pins the snapshots and digests of format version 7: a resize that counts, and one that does not.
func TestVersion7KeepsItsFormat(t *testing.T) {
	d := rig.NewDriver[result](t, 1, base.NewReplica(format, newMachine()), base.NewReplica(format, newMachine()))
	for _, cmd := range []*eventlogpb.Command{
		appending(undecided, []byte("a")), resizing(widenedBytes), retain(Retention{MaxBytes: 100}, undecided), resizing(DefaultMaxBytes),
	} {
		rig.Is(t, d.Apply(1, rig.Must(format.In(base.V7).Command(cmd))(t)).err, nil)
	}
	rig.Equal(t, d.Fingerprint(), "b244b784d71f744d")
}
