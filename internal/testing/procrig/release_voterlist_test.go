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

// voterListRequest has the action "create" or "alter", which sets the list, or "show".
type voterListRequest struct {
	Action, ID string
	List       []string
}

// voterListAnswer describes the node's own replica after the action.
type voterListAnswer struct {
	Upgrade      []string // the nodes of an UpgradeError
	Err          string   // any other error
	Level        uint32
	List, Voters []string // data centers; those of the voters are sorted
}

func useVoterList(cc copycat.CopyCat, q voterListRequest) (a voterListAnswer) {
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	id, err := copycat.ParseID(q.ID)
	switch {
	case err != nil:
	case q.Action == "create":
		err = cc.CreateDataStructure(ctx, id, copycat.WithVoterDataCenters(q.List...))
	case q.Action == "alter":
		err = cc.AlterDataStructure(ctx, id, copycat.WithVoterDataCenters(q.List...))
	}
	if upgrade, ok := errors.AsType[*copycat.UpgradeError](err); ok {
		a.Upgrade = upgrade.Nodes
	} else if err != nil {
		a.Err = err.Error()
	}
	s, _ := cc.DataStructureStatus(id)
	a.Level, a.List = s.FeatureLevel, s.Options.VoterDataCenters
	for _, m := range s.Members {
		if m.Voter {
			a.Voters = append(a.Voters, m.DataCenter)
		}
	}
	slices.Sort(a.Voters)
	return a
}

// TestReleaseVoterList upgrades from the last release that lacks the list of data centers. A list is refused while a node
// runs that release, and works afterwards. A node that is then rolled back stops only the replicas with a list.
func TestReleaseVoterList(t *testing.T) {
	long.Only(t)
	old := releaseBinary(t, releases["0.10"])
	t.Parallel()
	r := New(t, Options{
		DataCenters: []string{"dc1", "dc2", "dc3", "dc4"}, ReplaceAfter: "10s", SnapshotEntries: 100,
		Complaints: []string{"written by a newer version"}, Seed: newSeed(),
	})
	founders, asker, last, late := r.Nodes[:3], r.Nodes[0], r.Nodes[2], r.Nodes[3]
	for _, n := range founders {
		n.Binary = old
		n.Start()
	}
	r.AwaitAlive(3)
	s := r.Allocate(asker, 3)
	r.AwaitVoters(s, 3)
	for _, n := range founders {
		n.Subscribe(s).Load(pace)
	}
	upgradeNode := func(n *Node) {
		n.WaitHealthy(2 * time.Minute)
		n.Terminate()
		n.Binary = ""
		back(r, n, s)
		r.AwaitAlive(3)
	}
	list, created := []string{"dc4", "dc1", "dc3"}, copycat.NamedID("created").String()
	use := func(action, id string, list []string) voterListAnswer {
		t.Helper()
		a, err := Call[voterListAnswer](asker.Process(), "voter list", voterListRequest{action, id, list})
		if err != nil || a.Err != "" {
			t.Fatalf("%s %v: %v %s", action, list, err, a.Err)
		}
		return a
	}
	refuse := func(action, id string) {
		t.Helper()
		if a := use(action, id, list); !slices.Equal(a.Upgrade, []string{last.ID}) {
			t.Errorf("%s: %+v, want an UpgradeError for %s", action, a, last.ID)
		}
	}

	upgradeNode(founders[0])
	upgradeNode(founders[1])
	for _, leader := range []*Node{last, asker} {
		lead(r, s, leader, asker)
		refuse("create", created)
		refuse("alter", s.ID)
		if a := use("alter", s.ID, nil); a.Upgrade != nil || a.Level > 3 || a.List != nil {
			t.Errorf("clearing the list under node %d: %+v", leader.Number, a)
		}
	}
	var existing []string
	if catalog(last, "list", s, "", &existing); !slices.Equal(existing, []string{s.ID}) {
		t.Errorf("after the refusals, the catalog has %v", existing)
	}
	u := &upgrade{t: t, rig: r}
	u.expectRollbackLevel(asker, 3)

	upgradeNode(last) // it is healthy, so the attempts have not stopped its replica
	back(r, late, s)
	r.AwaitAlive(4)
	use("alter", s.ID, list)
	use("create", created, list)
	for _, id := range []string{s.ID, created} {
		r.Wait(2*time.Minute, "the voters in the listed data centers", func() (bool, string) {
			a := use("show", id, nil)
			return a.Level == 4 && slices.Equal(a.List, list) && slices.Equal(a.Voters, []string{"dc1", "dc3", "dc4"}), fmt.Sprintf("%+v", a)
		})
	}
	if got := u.survey(asker).Upgrade; got.RollbackLevel != 4 {
		t.Errorf("%+v, want no rollback below level 4", got)
	}

	plain := r.Allocate(asker, 3)
	asker.Subscribe(plain).Load(pace)
	last.Terminate()
	last.Binary = old
	back(r, last, plain)
	r.Wait(time.Minute, "the replica with the list to stop", func() (bool, string) {
		log := last.Log()
		return strings.Contains(log, "written by a newer version"), log
	})
	r.More(20, r.subscriptions()...)
	last.Terminate()
	last.Binary = ""
	back(r, last, s)
	last.WaitHealthy(2 * time.Minute)
	finish(t, r)
}
