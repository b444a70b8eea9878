package survey

import (
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/copycat-replication/copycat/internal/observe/clusterstatus"
	"github.com/copycat-replication/copycat/internal/testing/golden"
	"github.com/copycat-replication/copycat/raftgroup/api"
)

// TestReportGolden pins the reports. Gob matches fields by name, so a renamed one arrives empty. Its bytes
// depend on what else the process has encoded, and are not compared.
func TestReportGolden(t *testing.T) {
	want := new(golden.Filled[clusterstatus.Report]())
	fresh, err := want.Encode()
	if err != nil {
		t.Fatal(err)
	}
	released := new(golden.Filled[clusterstatus.Report]())
	released.Conditions[0].RemedyCode = "" // the stored report is from a release without codes
	released.Replicas[0].VoterDataCenters, released.Events[0].SeenBy = nil, ""
	released.Replicas[0].Pinned, released.Events[0].ByNodeName, released.ReplaceAfter = nil, "", 0
	released.Replicas[0].Members[0].GiveUp, released.Replicas[0].Members[0].Lost = time.Time{}, false
	for want, data := range map[*clusterstatus.Report][]byte{want: fresh, released: golden.Read(t, "report.bin", fresh)} {
		if got, err := clusterstatus.DecodeReport(data); err != nil || !reflect.DeepEqual(got, want) {
			t.Errorf("%+v, %v; want %+v", got, err, want)
		}
	}
	var out strings.Builder
	fmt.Fprintf(&out, "%+v\n", *want)
	g := golden.Filled[api.GroupStatus]()
	groups := golden.Flags(g)
	groups["all"], groups["empty"] = g, api.GroupStatus{}
	for _, role := range []api.Role{api.RolePrepared, api.RoleAwaitingSnapshot} {
		groups[string(role)] = api.GroupStatus{Role: role}
	}
	for _, name := range slices.Sorted(maps.Keys(groups)) {
		fmt.Fprintf(&out, "%s: %+v\n", name, reportedReplica(new(groups[name])))
	}
	golden.Compare(t, "report.txt", out.String())
}
