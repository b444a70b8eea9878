//go:build system

package procrig

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/copycat-replication/copycat/internal/control/nodestatus"
	"github.com/copycat-replication/copycat/internal/testing/long"
)

// TestReleaseReturnsAfterAPromotion has this build promote its site. The lost site runs the release,
// and has a write that never crossed the link. When it returns, that write must vanish and the later ones stay.
func TestReleaseReturnsAfterAPromotion(t *testing.T) {
	long.Only(t)
	old := releaseBinary(t, lastRelease)
	t.Parallel()
	r := New(t, Options{SharedKey: true, DataCenters: []string{"dc1", "dc1", "dc2", "dc2"}, Complaints: []string{"superseded"}, Seed: newSeed()})
	u := &upgrade{t: t, rig: r}
	primary, standby := r.Nodes[:2], r.Nodes[2:]
	for _, n := range primary {
		n.Binary = old
	}
	r.StartAll()
	u.setPrimary(primary[0], "dc1")
	u.writeAndCompare(primary[0])
	u.awaitCopies(primary[0], standby)

	for _, n := range standby {
		n.Terminate()
	}
	u.call(primary[0], "write", "lost")
	for _, n := range primary {
		n.Kill()
	}
	for _, n := range standby {
		n.Start()
	}
	r.AwaitAlive(2)
	r.Wait(time.Minute, "the promotion", func() (bool, string) { // it is refused until the two nodes have reconnected
		refusal := u.promote(standby[0])
		return refusal == "", refusal
	})
	u.writeAndCompare(standby[0], standby[1])

	for _, n := range primary {
		n.Start()
	}
	r.AwaitAlive(4)
	u.awaitCopies(standby[0], primary)
	u.writeAndCompare(standby[0], primary...)
	u.setPrimary(standby[0], "dc1")
	u.writeAndCompare(primary[0], r.Others(primary[0])...)
	u.backUp(primary[0])
}

// TestReleaseHelpsToPromoteBesideASilentSite has each build coordinate a promotion in a standby site that runs both.
// The primary site is paused, so its machines accept connections and never answer.
func TestReleaseHelpsToPromoteBesideASilentSite(t *testing.T) {
	long.Only(t)
	old := releaseBinary(t, lastRelease)
	t.Parallel()
	r := New(t, Options{SharedKey: true, DataCenters: []string{"dc1", "dc1", "dc2", "dc2"}, Complaints: []string{"superseded"}, Seed: newSeed()})
	u := &upgrade{t: t, rig: r}
	primary, standby := r.Nodes[:2], slices.Clone(r.Nodes[2:])
	for _, n := range r.Nodes {
		n.Binary = old
	}
	r.StartAll()
	u.setPrimary(primary[0], "dc1")
	u.writeAndCompare(primary[0])
	slices.SortFunc(standby, func(a, b *Node) int { return strings.Compare(a.ID, b.ID) }) // the first one coordinates
	u.restart(standby[1], "")
	u.awaitCopies(primary[0], standby)
	for _, n := range primary {
		n.Stop()
	}

	r.Wait(time.Minute, "the release's plan", func() (bool, string) {
		p, err := nodestatus.Promote.Call(t.Context(), standby[0].Dir, nodestatus.PromoteRequest{DryRun: true})
		return err == nil && p.Refusal == "", fmt.Sprint(p.Refusal, err)
	})

	for i, binary := range []string{"", old} {
		standby[i].Terminate()
		standby[i].Binary = binary
		standby[i].Start()
	}
	began := time.Now()
	if refusal := u.promote(standby[0]); refusal != "" || time.Since(began) < 10*time.Second {
		t.Fatalf("the promotion has ended after %v, with the refusal %q", time.Since(began), refusal)
	}
	for _, n := range primary {
		n.Kill()
	}
	u.writeAndCompare(standby[0], standby[1])
}

func (u *upgrade) setPrimary(n *Node, site string) {
	u.t.Helper()
	if _, err := nodestatus.Primary.Call(u.t.Context(), n.Dir, nodestatus.PrimaryRequest{Set: &site}); err != nil {
		u.t.Fatal(err)
	}
}

func (u *upgrade) promote(n *Node) (refusal string) {
	u.t.Helper()
	p, err := nodestatus.Promote.Call(u.t.Context(), n.Dir, nodestatus.PromoteRequest{})
	if err != nil {
		u.t.Fatal(err)
	}
	return string(p.Refusal)
}

// awaitCopies waits until a site has all that a node's replicas have committed.
func (u *upgrade) awaitCopies(of *Node, site []*Node) {
	u.t.Helper()
	for _, n := range u.rig.Nodes {
		n.WaitHealthy(2 * time.Minute)
	}
	source, err := of.Status()
	if err != nil {
		u.t.Fatal(err)
	}
	for _, want := range source.Structures {
		u.rig.Wait(2*time.Minute, "a copy in the other site", func() (bool, string) {
			for _, n := range site {
				st, _ := n.Status() // without an answer it has no structures
				if got, ok := st.Structure(want.ID); ok && got.Applied >= want.Commit {
					return true, ""
				}
			}
			return want.Role == "prepared", fmt.Sprintf("%+v", want)
		})
	}
}
