//go:build system

package procrig

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/internal/testing/long"
)

// readDelayRequest sets the read delay of a structure, or creates one with it.
type readDelayRequest struct {
	ID     string
	Create bool
}

type readDelayAnswer struct {
	Upgrade []string // the nodes of an UpgradeError
	Err     string   // any other error
}

func useReadDelay(cc copycat.CopyCat, q readDelayRequest) (a readDelayAnswer) {
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	use := cc.AlterDataStructure
	if q.Create {
		use = cc.CreateDataStructure
	}
	id, err := copycat.ParseID(q.ID)
	if err == nil {
		err = use(ctx, id, copycat.WithReadDelay(100*time.Millisecond))
	}
	if upgrade, ok := errors.AsType[*copycat.UpgradeError](err); ok {
		a.Upgrade = upgrade.Nodes
	} else if err != nil {
		a.Err = err.Error()
	}
	return a
}

// TestReleaseReadDelay checks that a node of 2634e33e, which would deliver entries at once, never holds a
// structure with a read delay: the option is refused while the node is a member, and afterwards the node is.
func TestReleaseReadDelay(t *testing.T) {
	long.Only(t)
	old := releaseBinary(t, releases["0.2"])
	t.Parallel()
	r := New(t, Options{DataCenters: []string{"dc1", "dc2", "dc3", "dc1"}, Complaints: []string{"written by a newer version"}, Seed: newSeed()})
	voters, asker, member, late := r.Nodes[:3], r.Nodes[0], r.Nodes[2], r.Nodes[3]
	member.Binary, late.Binary = old, old
	for _, n := range voters {
		n.Start()
	}
	r.AwaitAlive(3)
	s := r.Allocate(asker, 3)
	r.AwaitVoters(s, 3)
	for _, n := range voters {
		n.Subscribe(s).Load(pace)
	}
	use := func(q readDelayRequest) readDelayAnswer {
		a, err := Call[readDelayAnswer](asker.Process(), "read delay", q)
		if err != nil {
			t.Fatal(err)
		}
		return a
	}
	refused := func(when string, q readDelayRequest) {
		if a := use(q); !slices.Equal(a.Upgrade, []string{member.ID}) {
			t.Errorf("%s: %+v, want an UpgradeError for %s", when, a, member.ID)
		}
	}
	refused("creation", readDelayRequest{ID: copycat.NamedID("delayed").String(), Create: true})
	lead(r, s, member, asker)
	refused("with an old leader", readDelayRequest{ID: s.ID})
	lead(r, s, asker, asker)
	refused("with an old follower", readDelayRequest{ID: s.ID})

	member.WaitHealthy(2 * time.Minute) // the attempts have not stopped its replica
	member.Terminate()
	member.Binary = ""
	back(r, member, s)
	r.Wait(time.Minute, "the delay in the upgraded group", func() (bool, string) {
		a := use(readDelayRequest{ID: s.ID})
		return a.Upgrade == nil && a.Err == "", fmt.Sprintf("%+v", a)
	})
	upgraded := of(r.subscriptions(), voters...)
	r.More(20, upgraded...)

	late.Start()
	sub := late.Subscribe(s)
	r.Wait(time.Minute, "the leader to log why the old node gets no replica", func() (bool, string) {
		log := r.Leader(s).Log()
		return strings.Contains(log, "upgrade nodes ["+late.ID+"]"), log
	})
	r.More(20, upgraded...)
	if st, err := sub.State(); err != nil || st.Len != 0 {
		t.Errorf("the old node's subscription: %+v, %v", st, err)
	}
	late.Kill()

	// A member that is downgraded stops its replica, and so delivers nothing new.
	member.Terminate()
	member.Binary = old
	member.Start()
	r.Wait(time.Minute, "the downgraded replica to stop", func() (bool, string) {
		log := member.Log()
		return strings.Contains(log, "written by a newer version"), log
	})
	r.More(20, of(upgraded, r.Others(member)...)...)
	for _, n := range []*Node{member, late} {
		n.Kill()
		n.Binary = ""
		back(r, n, s)
	}
	finish(t, r)
}
