package statustext

import (
	"strings"
	"testing"

	"github.com/copycat-replication/copycat/internal/control/nodestatus"
	"github.com/copycat-replication/copycat/internal/observe/clusterstatus"
)

func TestStatusNamesLinksThatLackBBR(t *testing.T) {
	t.Parallel()
	for _, verbose := range []bool{false, true} {
		for _, lacks := range []bool{false, true} {
			s := nodestatus.Status{Nodes: []nodestatus.Node{{NodeID: "a", Name: "oslo"}, {NodeID: "b", Name: "rome", LacksBBR: lacks}}}
			var out strings.Builder
			if err := ShowNode(&out, false, verbose, s, clusterstatus.Cluster{}, nil); err != nil {
				t.Fatal(err)
			}
			if strings.Contains(out.String(), "writes to rome") != lacks || strings.Contains(out.String(), "tcp_bbr") != lacks {
				t.Errorf("verbose %t, lacks BBR %t:\n%s", verbose, lacks, &out)
			}
		}
	}
}
