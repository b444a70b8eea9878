package placement

import (
	"slices"
	"strings"
	"testing"

	"github.com/copycat-replication/copycat/id"
)

// TestCandidates: three data centers of eight nodes, and in c one node after the other is found silent.
func TestCandidates(t *testing.T) {
	t.Parallel()
	var nodes []Node
	for i := range byte(24) {
		nodes = append(nodes, Node{ID: id.Node{1, i}, DataCenter: string('a' + i%3)})
	}
	centers := func(of []id.Node) (names string) {
		for _, n := range of {
			names += string('a' + n[1]%3)
		}
		return names
	}
	for s := range byte(20) {
		var silent []id.Node
		for _, want := range []int{1, 1, 0} {
			got := Candidates(id.Structure{1, s}, nodes, Options{}, silent)
			first := centers(got[:3])
			if strings.Count(first, "c") != want || !strings.Contains(first, "a") || !strings.Contains(first, "b") {
				t.Fatalf("with %d silent in c, the first ones are in %s", len(silent), first)
			}
			for _, n := range nodes {
				if slices.Contains(got, n.ID) == slices.Contains(silent, n.ID) {
					t.Fatalf("node %s: silent %v, candidates %v", n.ID, silent, got)
				}
			}
			silent = append(silent, got[strings.Index(centers(got), "c")])
		}
	}
}
