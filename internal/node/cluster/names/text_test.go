package names

import (
	"fmt"
	"testing"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/catalog"
)

func TestMessagesForPeople(t *testing.T) {
	node, orders, unnamed := id.Node{1}.String(), id.Structure{2}.String(), id.Structure{3}.String()
	nameOf := func(ulid string) string { return map[string]string{node: "oslo-1", orders: `or"ders`}[ulid] }
	for message, want := range map[string]string{
		"node " + node + " is down":                    "node oslo-1 is down",
		"group " + orders + "@3.1: rebuilt":            `group "or\"ders" (incarnation 3.1): rebuilt`,
		"structure " + unnamed:                         "structure " + unnamed,
		fmt.Sprintf("group %s@1: rebuilt", catalog.ID): "the catalog (incarnation 1): rebuilt",
		fmt.Sprintf("%s, %[1]s", catalog.ID):           "the catalog, the catalog",
		fmt.Sprintf("open /data/%s: gone", catalog.ID): fmt.Sprintf("open /data/%s: gone", catalog.ID),
	} {
		if got := Shorten(Annotate(message, nameOf), map[string]string{node: "oslo-1"}); got != want {
			t.Errorf("%q became %q, want %q", message, got, want)
		}
	}
	if got := Annotate("structure "+catalog.ID.String()+": no quorum", nameOf); got != "the catalog: no quorum" {
		t.Errorf("Annotate returned %q", got)
	}
}
