package metrics

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/copycat-replication/copycat/gossip"
	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/raftgroup/api"
)

// steadyMeter has sent each node one byte since the last scrape.
type steadyMeter struct{}

func (steadyMeter) TakeTraffic(id.Node) (sent, received uint64) { return 1, 0 }
func (steadyMeter) RTT(n id.Node) (time.Duration, bool) {
	return time.Duration(n[0]) * time.Second, true
}

func TestDataCenterLabelsAreBounded(t *testing.T) {
	t.Parallel()
	var traffic dataCenterTraffic
	for i := range 100 {
		traffic.metrics([]gossip.Node{{DataCenter: fmt.Sprint("dc", i)}}, steadyMeter{})
	}
	got := traffic.metrics([]gossip.Node{
		{ID: id.Node{1}, DataCenter: "dc0", Alive: true}, {ID: id.Node{3}, DataCenter: " DC0", Alive: true}, {ID: id.Node{9}, DataCenter: "dc0"},
	}, steadyMeter{})
	if sent := got[0].series; len(sent) != maxDataCenterLabels+1 || fmt.Sprint(sent[:3]) != "[{[OTHER] 68} {[dc0] 4} {[dc1] 1}]" {
		t.Errorf("sent: %v", sent)
	}
	if rtt := fmt.Sprint(got[2].series); rtt != "[{[dc0] 2}]" {
		t.Errorf("round trips: %s, want the mean of the live nodes", rtt)
	}
}

// TestOneSeriesForEachStructure: Prometheus refuses a page that has one twice.
func TestOneSeriesForEachStructure(t *testing.T) {
	t.Parallel()
	of := func(s byte, commits uint64, deleted bool) *api.GroupStatus {
		return &api.GroupStatus{Group: id.Group{Structure: id.Structure{9, s}}, Subscriptions: 1, Commits: commits, Deleted: deleted}
	}
	if shown := subscribed(slices.Values([]*api.GroupStatus{of(1, 10, false), of(2, 20, true), of(1, 30, false)})); len(shown) != 1 || shown[0].Commits != 30 {
		t.Errorf("shown: %+v", shown)
	}
}
