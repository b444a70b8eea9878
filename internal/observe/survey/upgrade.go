package survey

import (
	"github.com/copycat-replication/copycat/gossip"
	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/node/cluster/upgrade"
	"github.com/copycat-replication/copycat/internal/observe/clusterstatus"
)

// levelOf returns a node's last known feature level, or nil.
func levelOf(o gossip.Node) *uint32 {
	if o.Version == 0 {
		return nil
	}
	return new(o.Version - 1)
}

func describeUpgrade(s upgrade.State) *clusterstatus.UpgradeFacts {
	texts := func(nodes []id.Node) (all []string) {
		for _, node := range nodes {
			all = append(all, node.String())
		}
		return all
	}
	return &clusterstatus.UpgradeFacts{
		Level: s.Level, Final: s.Final, Cause: s.Cause.String(), Held: s.Held, Due: s.Due,
		Older: texts(s.Older), Unknown: texts(s.Unknown), Doubters: texts(s.Doubters), Dissenters: texts(s.Dissenters),
	}
}
