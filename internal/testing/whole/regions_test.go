package whole

import (
	"cmp"
	"context"
	"flag"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/internal/testing/long"
	"github.com/copycat-replication/copycat/internal/testing/virtual"
)

var regionSeeds = flag.Uint64("whole.regions", long.InGate[uint64](1, 8), "the number of seeds with five or six data centers")

// TestRegions runs the plans of TestSeeds in five or six data centers. The structures list data centers for their voters,
// an operator alters the lists, and whole regions are cut off and return.
func TestRegions(t *testing.T) {
	long.Only(t)
	t.Parallel()
	for seed := *firstSeed; seed < *firstSeed+*regionSeeds; seed++ {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			t.Parallel()
			p := newPlan(seed)
			p.regions = virtual.Pick(p.rand("regions"), 5, 6)
			p.voters = p.regions + virtual.Pick(p.rand("spare voters"), 0, 0, 1, 2)
			p.force(true, "map", "relist")
			p.force(p.mode != maintenance, "region-loss")
			p.force(p.rand("five voters").IntN(5) == 0, "five-voters")
			p.force(true, strings.FieldsFunc(*with, isComma)...)
			p.force(false, strings.FieldsFunc(*without, isComma)...)
			run(t, p)
		})
	}
}

// drawList returns some of the data centers, in any order.
func (p *plan) drawList(r *rand.Rand) (list []string) {
	for _, i := range r.Perm(p.regions)[:1+r.IntN(p.regions)] {
		list = append(list, dataCenter(i))
	}
	return list
}

// relist replaces or clears a structure's list. The map always keeps a list, so that the last checks have a subject.
func relist(_ context.Context, c *client, _ int) {
	name, list := c.anyWorkload().name, c.drawList(c.r)
	if name != "map" && c.r.IntN(4) == 0 {
		list = nil
	}
	_ = c.do(fmt.Sprint("list ", list, " for ", name), func(ctx context.Context) error {
		return c.p.Node.AlterDataStructure(ctx, copycat.NamedID(name), copycat.WithVoterDataCenters(list...))
	})
}

// loseRegion cuts a data center off, mostly for long enough that its votes move.
func loseRegion(ctx context.Context, c *client, _ int) {
	lost := dataCenter(c.r.IntN(c.regions))
	defer c.c.CutWhere("the links of "+lost, func(from, to int) bool {
		return (c.dataCenter(from) == lost) != (c.dataCenter(to) == lost)
	})()
	virtual.Sleep(ctx, c.replaceAfter()+virtual.Between(c.r, 0, 25*second))
}

// led returns the structures that have a list, as their leaders see them. It leaves out those amid a membership change.
func (w *world) led() (all []copycat.StructureStatus) {
	for _, p := range w.c.Running() {
		for _, s := range p.Node.Status().Structures {
			if s.Role == "leader" && !s.Joint && !s.Deleted && len(s.Options.VoterDataCenters) > 0 {
				all = append(all, s)
			}
		}
	}
	return all
}

// voterCenters returns the data center of each voter, sorted.
func voterCenters(s copycat.StructureStatus) (centers []string) {
	for _, m := range s.Members {
		if m.Voter {
			centers = append(centers, m.DataCenter)
		}
	}
	slices.Sort(centers)
	return centers
}

// watchSpread checks each move of a vote that did not have to move: it must cost no spread. The old voter of such a
// move stays as a learner, because its process has a subscriber, whereas a lost or drained voter is removed.
func (w *world) watchSpread(ctx context.Context) {
	latest := make(map[string]copycat.StructureStatus)
	for virtual.Sleep(ctx, 500*ms) {
		for _, now := range w.led() {
			group := fmt.Sprint(now.ID, now.Incarnation)
			before := latest[group]
			if now.Applied <= before.Applied {
				continue
			}
			latest[group] = now
			was, is := voterCenters(before), voterCenters(now)
			areKnown := !slices.Contains(was, "") && !slices.Contains(is, "")
			wasRemoved := func(old copycat.MemberStatus) bool {
				return old.Voter && !slices.ContainsFunc(now.Members, func(m copycat.MemberStatus) bool { return m.ReplicaID == old.ReplicaID })
			}
			if !areKnown || len(was) != len(is) || slices.Equal(was, is) || slices.ContainsFunc(before.Members, wasRemoved) {
				continue
			}
			w.logf("the votes of %q have moved from %v to %v", now.Name, was, is)
			if len(slices.Compact(slices.Clone(is))) < len(slices.Compact(slices.Clone(was))) {
				w.fail("spread", "the votes of %q have moved from %v to %v", now.Name, was, is)
			}
		}
	}
}

// unlisted says how a structure's voters differ from its list while all data centers are up. It is empty if they do not.
func unlisted(s copycat.StructureStatus, primary string) string {
	wanted := s.Options.VoterDataCenters
	if preferred := cmp.Or(s.Options.PreferredDataCenter, primary); preferred != "" {
		wanted = append([]string{preferred}, slices.DeleteFunc(slices.Clone(wanted), func(name string) bool { return name == preferred })...)
	}
	centers := voterCenters(s)
	lacksVote := func(name string) bool { return !slices.Contains(centers, name) }
	isSpread := len(centers) == s.Options.Voters && len(slices.Compact(slices.Clone(centers))) == len(centers)
	if isSpread && !slices.ContainsFunc(wanted[:min(len(wanted), len(centers))], lacksVote) {
		return ""
	}
	return fmt.Sprintf("%q votes in %v, and wants %d voters by %v (%s)", s.Name, centers, s.Options.Voters, wanted, s.Waits)
}

// checkLists runs when the programs have ended. The voters must come to be as listed, and then stay in their data centers.
func (w *world) checkLists() {
	primary, ok := must(w.anyClient(w.rand("lists"), "operator"), "primary", func(ctx context.Context) (string, error) {
		return copycat.PrimaryDataCenter(ctx, w.c.Running()[0].Node)
	})
	if !ok {
		return
	}
	settled := make(map[copycat.ID][]string)
	for began := time.Now(); ; time.Sleep(2 * second) {
		var amiss []string
		clear(settled)
		for _, s := range w.led() {
			if why := unlisted(s, primary); why != "" {
				amiss = append(amiss, why)
			}
			settled[s.ID] = voterCenters(s)
		}
		if settled[*copycat.NamedID("map")] == nil {
			amiss = append(amiss, "the map has no list, or no leader")
		}
		if len(amiss) == 0 {
			break
		}
		if time.Since(began) > 5*time.Minute { // newcomers count as such for five times ReplaceAfter
			w.fail("list", "%q", amiss)
			w.describe()
			return
		}
	}
	w.logf("the voters are as listed: %v", slices.Collect(maps.Values(settled)))
	for end := time.Now().Add(3 * w.replaceAfter()); time.Now().Before(end); time.Sleep(second) {
		for _, s := range w.led() {
			if was, is := settled[s.ID], voterCenters(s); was != nil && !slices.Equal(was, is) {
				w.fail("restless votes", "those of %q have moved from %v to %v although nothing has happened", s.Name, was, is)
			}
		}
	}
}
