package clusterstatus

import (
	"strings"
	"testing"

	"github.com/copycat-replication/copycat/internal/text/reason"
)

// With overlapping pod networks, a running node looks stopped. Only its address tells the operator why.
func TestOutageNamesTheSilentAddress(t *testing.T) {
	t.Parallel()
	cause := FindOutage([]Node{
		{ID: "A", Name: "oslo", Address: "10.244.0.11:11983", State: Up},
		{ID: "B", Name: "rome", Address: "10.244.0.12:11983", State: Unreachable, ReasonCode: reason.NodeDown},
	}, nil).Cause
	if cause == nil || !strings.Contains(cause.Remedy, "10.244.0.12:11983") || strings.Contains(cause.Remedy, "10.244.0.11") {
		t.Errorf("got %+v, want only rome's address", cause)
	}
}
