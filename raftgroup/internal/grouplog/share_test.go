package grouplog

import (
	"bytes"
	"math/rand/v2"
	"reflect"
	"testing"

	"github.com/copycat-replication/copycat/internal/grouppb"
	"github.com/copycat-replication/copycat/internal/testing/long"
	"github.com/copycat-replication/copycat/raftgroup/internal/divergence"
)

// crowdedLog has many sessions, and digests of them.
func crowdedLog(t *testing.T, rng *rand.Rand, entries int) *memLog {
	m := &logMaker{t: t, rng: rng, log: newMemLog(), s: newTestState()}
	for range entries {
		switch k := rng.IntN(10); {
		case k < 2:
			m.append(openRecord(t, byte(rng.IntN(100)+1), nodeN(6), m.s.Index/300))
		case k < 3:
			m.append(record(t, KindSessionClose, &grouppb.SessionClose{Session: m.anySession()}))
		case k < 5:
			vote := divergence.Vote{Session: m.anySession(), Index: m.s.Index / 100 * 100, Sum: divergence.Sum{byte(rng.IntN(20) / 19)}}
			m.append(record(t, KindDigest, vote.Encode()))
		default:
			m.step()
		}
	}
	return m.log
}

func TestSharingChangesNoOutcome(t *testing.T) {
	long.Medium(t)
	seeds(t, 4, func(t *testing.T, rng *rand.Rand) {
		log, alone := crowdedLog(t, rng, 1000), newTestState()
		outcomes, states := []Outcome{{}}, [][]byte{nil}
		for _, e := range log.entries {
			outcomes, states = append(outcomes, mustApply(t, alone, e)), append(states, alone.Encode())
		}
		var sharing Sharing
		cursors := []*State{newTestState(), newTestState(), newTestState()}
		for done := 0; done < len(cursors); {
			s := cursors[rng.IntN(len(cursors))]
			for n := rng.IntN(30); n > 0 && s.Index < log.last(); n-- {
				o := mustApply(t, s, log.at(s.Index+1))
				if sharing.Pass(s, len(cursors)); !reflect.DeepEqual(o, outcomes[s.Index]) || !bytes.Equal(s.Encode(), states[s.Index]) {
					t.Fatalf("entry %d: %+v, want %+v, or the states differ", s.Index, o, outcomes[s.Index])
				}
				if s.Index == log.last() {
					done++
				}
			}
		}
		for _, s := range cursors {
			if s.Sessions.shared != sharing.latest.Load().sessions || s.Sessions.size() != alone.Sessions.size() {
				t.Errorf("a cursor has not adopted the shared table, or counts %d sessions", s.Sessions.size())
			}
		}
	})
}

func TestSharedTombstonesStayBounded(t *testing.T) {
	var sharing Sharing
	log, alone, shared := newMemLog(), newTestState(), newTestState()
	apply := func(data []byte) {
		e := log.add(data)
		mustApply(t, alone, e)
		mustApply(t, shared, e)
		sharing.Pass(shared, 2)
	}
	for range maxTombstones + minShared + 5 {
		apply(openRecord(t, 1, nodeN(1), 1))
		apply(record(t, KindSessionClose, &grouppb.SessionClose{Session: alone.Index}))
	}
	if len(shared.Sessions.Tombstones) >= minShared || encoded(t, shared) != encoded(t, alone) {
		t.Errorf("%d tombstones of its own, or the states differ", len(shared.Sessions.Tombstones))
	}
}
