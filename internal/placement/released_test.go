package placement

import (
	"crypto/sha256"
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/copycat-replication/copycat/id"
)

// plansOfRelease is what this test computes in a checkout of release 0.10, a8eed9d1. The file uses nothing newer.
const plansOfRelease = "534547193b5a14072b8f092c7db3aad9d147a50cc7131bd18c17656ebca9939a"

// Without a list of data centers, every answer is that of release 0.10. Leaders of both releases must agree, or
// replicas would move with each leader change during an upgrade.
func TestPlansWithoutAListAreThoseOfTheRelease(t *testing.T) {
	t.Parallel()
	sum := sha256.New()
	for seed := range uint64(2000) {
		r := rand.New(rand.NewPCG(seed, 10))
		centers := 1 + r.IntN(7)
		center := func() string { return string(rune('A' + r.IntN(centers))) }
		nodes := make([]Node, 1+r.IntN(14))
		for i := range nodes {
			nodes[i] = Node{ID: nodeID(i + 1), DataCenter: center(), Rack: fmt.Sprint(r.IntN(3)), Capacity: r.Uint32N(4), Newcomer: r.IntN(4) == 0}
		}
		opt := Options{Voters: r.IntN(8), DataCenters: r.IntN(4), LearnersPerDataCenter: r.IntN(3)}
		if r.IntN(2) == 0 {
			opt.PreferredDataCenter = center()
		}
		if r.IntN(4) == 0 {
			opt.PinnedDataCenters = []string{center(), center(), center()}
		}
		s, creator, silent := structureID(r.Uint64()), nodes[r.IntN(len(nodes))], []id.Node{nodeID(r.IntN(20)), nodeID(r.IntN(20))}
		plan, order := Rank(s, nodes, opt)
		_, _ = fmt.Fprintln(sum, Choose(s, nodes, opt), plan, order, CandidatesFor(creator, s, nodes, opt, silent))
	}
	if got := fmt.Sprintf("%x", sum.Sum(nil)); got != plansOfRelease {
		t.Errorf("the plans hash to %s, and those of release 0.10 to %s", got, plansOfRelease)
	}
}
