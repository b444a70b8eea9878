package node

import (
	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/structure/channels"
	"github.com/copycat-replication/copycat/raftgroup"
)

// ServeChannels runs the channels of a subscription until it ends. Shutdown waits for them.
func (n *Node) ServeChannels(s id.Structure, local *channels.Copy, sub *raftgroup.Subscription) (*channels.Handle, error) {
	return n.channels.Start(channels.Config{Structure: s, Node: n.ctx, Log: n.log, Explain: n.Explain, Window: n.config.WindowBytes}, local, sub)
}
