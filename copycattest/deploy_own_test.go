package copycattest_test

import (
	"bytes"
	"encoding/json"
	"errors"
	"io"
	"sync/atomic"
	"testing"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/copycattest"
	rig "github.com/copycat-replication/copycat/internal/testing/modelrig"
)

// These tests run the rows of docs/guide/changing-your-program.md for programs that encode their own snapshots.

// strictCopy is a program's own state machine. Like the tutorial's, it refuses snapshots after it has loaded an unknown field.
type strictCopy[S any] struct {
	state   S
	unknown error
}

func (*strictCopy[S]) Apply(uint64, [][]byte) []any { return nil }

// StateSize declares that a snapshot is whole although no change alters it.
func (*strictCopy[S]) StateSize() int64 { return -1 }

func (s *strictCopy[S]) Capture() (func(io.Writer) error, error) {
	return func(w io.Writer) error { return json.NewEncoder(w).Encode(s.state) }, s.unknown
}

func (s *strictCopy[S]) Restore(from io.Reader) error {
	strict := json.NewDecoder(from)
	strict.DisallowUnknownFields()
	s.unknown = strict.Decode(&s.state)
	return nil
}

// strictV1Refuses reports whether a strict copy of bankV1 refuses snapshots after it has loaded a newer state.
func strictV1Refuses[S any](t *testing.T, newer S) (refuses bool) {
	t.Helper()
	deploys(t, func(t *testing.T, c *copycattest.Simulation) {
		createBank(t, c, got(json.Marshal(newer))(t))
		sub := got(c.Node(0).Subscribe(copycat.NamedID("bank"), &strictCopy[bankV1]{}))(t)
		for range 30 {
			got(sub.Propose(t.Context(), []byte("{}")))(t)
			time.Sleep(time.Second)
		}
		refuses = bankStatus(t, c).Snapshot < deploySnapshotEntries
	})
	return refuses
}

func createBank(t *testing.T, c *copycattest.Simulation, snapshot []byte) {
	t.Helper()
	check(t, copycat.CreateFromSnapshot(t.Context(), c.Node(0), copycat.NamedID("bank"), bytes.NewReader(snapshot), int64(len(snapshot))))
}

func TestDeployAddsAMapToItsOwnStateMachine(t *testing.T) {
	type omitZero struct {
		Notes map[string]string `json:",omitzero"`
	}
	type omitEmpty struct {
		Notes map[string]string `json:",omitempty"`
	}
	rig.Equal(t, strictV1Refuses(t, omitZero{map[string]string{}}), true)
	rig.Equal(t, strictV1Refuses(t, omitEmpty{map[string]string{}}), false)
}

func TestDeployCannotDecodeTheSnapshotOnChannels(t *testing.T) {
	deploys(t, func(t *testing.T, c *copycattest.Simulation) {
		createBank(t, c, []byte(`{"Balances":"of another type"}`))
		provider := func() ([]byte, error) { return nil, errors.ErrUnsupported }
		ch := got(copycat.SubscribeToDataStructureWith(t.Context(), c.Node(0), copycat.NamedID("bank"), provider))(t)
		var loadFailed atomic.Bool
		go func() {
			for range ch.Commits() {
				snapshot, err := ch.Snapshot()
				loadFailed.Store(err != nil || json.Unmarshal(snapshot, new(bankV1)) != nil)
				ch.Applied()
			}
		}()
		check(t, ch.ReadBarrier(within(t, time.Minute)))
		rig.Equal(t, loadFailed.Load(), true) // the program knows it as soon as the barrier has passed
		check(t, waitHealthy(c.Node(0), time.Minute))
	})
}

func TestDeployRefusesSnapshotsOnChannels(t *testing.T) {
	const changes = 30
	for _, withHandle := range []bool{false, true} {
		deploys(t, func(t *testing.T, c *copycattest.Simulation) {
			cc, id := c.Node(0), copycat.NamedID("bank")
			createBank(t, c, []byte("{}"))
			refuse := func() ([]byte, error) { return nil, errors.ErrUnsupported }
			var (
				proposals chan<- []byte
				commits   <-chan []byte
				load      copycat.SnapshotConsumer
				confirm   = func() {}
				err       error
			)
			if withHandle {
				ch := got(copycat.SubscribeToDataStructureWith(t.Context(), cc, id, refuse))(t)
				proposals, commits, load, confirm = ch.Proposals(), ch.Commits(), ch.Snapshot, ch.Applied
			} else {
				proposals, commits, _, load, err = cc.SubscribeToDataStructure(id, refuse)
				check(t, err)
			}
			var loads, applied atomic.Int64
			go func() {
				for change := range commits {
					if change != nil {
						applied.Add(1)
					} else if _, err := load(); err == nil {
						loads.Add(1)
					}
					confirm()
				}
			}()
			for range changes {
				proposals <- []byte("{}")
				time.Sleep(time.Second)
			}
			rig.Equal(t, hasCondition(c, copycat.ConditionProviderFailed), true)
			rig.Equal(t, loads.Load() == 1, withHandle)
			rig.Equal(t, applied.Load() > changes, !withHandle)
		})
	}
}
