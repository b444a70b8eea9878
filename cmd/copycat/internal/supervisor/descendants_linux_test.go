package supervisor

import (
	"slices"
	"testing"
)

func TestGroupIsSignalledOnceWhereverItsLeaderStands(t *testing.T) {
	orphan, leader := descendant{pid: 12, group: 11}, descendant{pid: 11, group: 11}
	others := family{{pid: 20, group: 5}, {pid: 21, group: 6}, {pid: 22, group: 22, nested: true}}
	for _, group := range []family{{orphan, leader}, {leader, orphan}} {
		if got := slices.Concat(group, others).targets(6); !slices.Equal(got, []int{-11, 20}) {
			t.Errorf("the targets of %v are %v", group, got)
		}
	}
}
