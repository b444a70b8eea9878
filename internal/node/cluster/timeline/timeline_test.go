package timeline

import (
	"bytes"
	"crypto/rand"
	"testing"
	"testing/synctest"
	"time"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/catalog"
	"github.com/copycat-replication/copycat/internal/grouppb"
	"github.com/copycat-replication/copycat/internal/node/disk/datadir"
	"github.com/copycat-replication/copycat/internal/testing/memfs"
)

func newTracker(t *testing.T) *Tracker {
	dir, err := datadir.Open(memfs.New(), "/node", time.Now(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	return Open(dir)
}

func TestNextOutranksWhatIsKnown(t *testing.T) {
	now := time.Date(2030, 1, 1, 0, 0, 0, 0, time.UTC)
	first := Next(0, now, 0, false)
	if second, later := Next(0, now, 0, true), Next(0, now.Add(2*time.Second), 0, false); first >= second || second >= later {
		t.Errorf("the sites draw %d and %d, and two seconds later %d", first, second, later)
	}
	for _, clock := range []time.Time{{}, now, now.AddDate(1000, 0, 0)} {
		for _, known := range []uint32{0, first + 1, Next(0, now.AddDate(1000, 0, 0), 0, true)} {
			if got := Next(known, clock, 255, false); got <= known || got <= catalog.FirstTimeline {
				t.Errorf("%d follows %d at %v", got, known, clock)
			}
		}
	}
}

func TestReleasedBuildsSkipTheStamp(t *testing.T) {
	want := grouppb.LivesRequest{Structure: []byte("sixteen bytes...")}
	request, err := want.Marshal()
	if err != nil {
		t.Fatal(err)
	}
	var got grouppb.LivesRequest
	if err := got.Unmarshal(append(request, stamp(catalog.FirstTimeline)...)); err != nil || !bytes.Equal(got.Structure, want.Structure) {
		t.Errorf("got %v: %v", got, err)
	}
	if admitted, refusal := newTracker(t).Admit(id.Node{1}, request); refusal != nil || !bytes.Equal(admitted, request) {
		t.Errorf("a request without a stamp becomes %q, with the refusal %q", admitted, refusal)
	}
}

func TestOnlyAParticipantEntersUnjudged(t *testing.T) {
	const number = catalog.FirstTimeline + 2
	participant, other := newTracker(t), newTracker(t)
	if err := participant.Join(History{number}, false); err != nil {
		t.Fatal(err)
	}
	participant = Open(participant.dir) // a restart
	if _, refusal := participant.Admit(id.Node{1}, stamp(number)); refusal != nil || participant.Current() != number {
		t.Errorf("the participant is in timeline %d", participant.Current())
	}
	if _, refusal := other.Admit(id.Node{1}, stamp(number)); refusal == nil || !other.Behind() {
		t.Error("the other node is not behind")
	}
	if _, refusal := participant.Admit(id.Node{2}, stamp(0)); !bytes.Equal(refusal, stamp(number)) {
		t.Errorf("a caller that is behind gets %q", refusal)
	}
}

func TestFreezeEndsWithoutTheCoordinator(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const number = catalog.FirstTimeline + 2
		node, old := newTracker(t), id.Group{Structure: id.Structure{1}, Incarnation: id.Incarnation{Birth: 5}}
		rebuilt := id.Group{Structure: old.Structure, Incarnation: id.Incarnation{Birth: 5, Recovery: number}}
		if err := node.Join(History{number}, true); err != nil {
			t.Fatal(err)
		}
		time.Sleep(Lease / 2)
		if err := node.Renew(number); err != nil || !node.Frozen(old) || node.Frozen(rebuilt) {
			t.Fatalf("frozen: %t before the rebuild and %t after it; renewal: %v", node.Frozen(old), node.Frozen(rebuilt), err)
		}
		time.Sleep(Lease)
		if node.Frozen(old) || node.Renew(number) == nil {
			t.Error("the lease has not ended")
		}
	})
}
