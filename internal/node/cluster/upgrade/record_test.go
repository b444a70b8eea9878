package upgrade

import (
	"testing"

	"github.com/copycat-replication/copycat/gossip"
	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/node/disk/datadir"
	"github.com/copycat-replication/copycat/security"
)

func TestInitialRecord(t *testing.T) {
	type record = datadir.Upgrade
	member, required := id.Cluster{1}, []security.Protection{}
	for name, c := range map[string]struct {
		self  datadir.Identity
		level uint32
		want  record
	}{
		"empty directory":                         {datadir.Identity{}, 3, record{Level: 3, Final: 2}},
		"abandoned founding":                      {datadir.Identity{Required: required, Upgrade: record{Level: 3, Final: 3}}, 3, record{Level: 3, Final: 2}},
		"from level 2":                            {datadir.Identity{Cluster: member}, 3, record{Level: 3, Final: 2, Waiting: true}},
		"from unrecorded level 3":                 {datadir.Identity{Cluster: member, Required: required}, 3, record{Level: 3, Final: 3}},
		"the same, to level 4":                    {datadir.Identity{Cluster: member, Required: required}, 4, record{Level: 4, Final: 3, Waiting: true}},
		"restart in the week":                     {datadir.Identity{Cluster: member, Required: required, Upgrade: record{Level: 3, Final: 2, Since: 9}}, 3, record{Level: 3, Final: 2, Since: 9}},
		"later upgrade":                           {datadir.Identity{Cluster: member, Upgrade: record{Level: 3, Final: 3, Since: 9, Hold: 1}}, 4, record{Level: 4, Final: 3, Since: 9, Hold: 1, Waiting: true}},
		"restored":                                {datadir.Identity{Cluster: member, Upgrade: record{Final: 3}}, 4, record{Level: 4, Final: 4, Cause: uint8(Restored)}},
		"backup without a level":                  {datadir.Identity{Cluster: member, Incarnation: 1}, 4, record{Level: 4, Final: 4, Cause: uint8(Restored)}},
		"restored, and then run by an older node": {datadir.Identity{Cluster: member, Incarnation: 2, Upgrade: record{Level: 3, Final: 3}}, 4, record{Level: 4, Final: 3, Waiting: true}},
		"from a later release":                    {datadir.Identity{Cluster: member, Upgrade: record{Final: 5}}, 4, record{Level: 4, Final: 4, Cause: uint8(Restored)}},
		"its rollback":                            {datadir.Identity{Cluster: member, Upgrade: record{Level: 4, Final: 3, Waiting: true}}, 3, record{Level: 3, Final: 3}},
	} {
		if got := initial(c.self, c.level); got != c.want {
			t.Errorf("%s: got %+v, want %+v", name, got, c.want)
		}
	}
}

func TestJoinerAdoptsTheFinalLevel(t *testing.T) {
	joiner := datadir.Upgrade{Level: 4, Final: Ungated}
	peer := datadir.Upgrade{Level: 4, Final: 3, Cause: uint8(ByTime), Hold: 1 << 30, Since: 1 << 31}
	for name, c := range map[string]struct {
		peer gossip.Node
		want datadir.Upgrade
	}{
		"no statement":    {gossip.Node{Version: 3}, joiner},
		"open upgrade":    {gossip.Node{Version: 4, Upgrade: publish(joiner, blocked)}, joiner},
		"appended fields": {gossip.Node{Version: 5, Upgrade: publish(peer, due) + "later"}, peer},
	} {
		if got := merge(joiner, []gossip.Node{c.peer}); got != c.want {
			t.Errorf("%s: got %+v, want %+v", name, got, c.want)
		}
	}
}
