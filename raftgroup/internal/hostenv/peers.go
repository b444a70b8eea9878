package hostenv

import (
	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/raftgroup/api"
	"github.com/copycat-replication/copycat/raftgroup/internal/grouplog"
)

// LevelOf returns the feature level that a node advertised last.
func (e *Env) LevelOf(node id.Node) (_ grouplog.Level, known bool) {
	if e.FeatureLevel == nil {
		return grouplog.MaxLevel, true
	}
	level, known := e.FeatureLevel(node)
	return grouplog.Level(level), known
}

// ClusterLevel returns the highest feature level that all live nodes support.
func (e *Env) ClusterLevel() grouplog.Level {
	lowest := grouplog.MaxLevel
	for _, n := range e.LiveNodes() {
		level, _ := e.LevelOf(n.ID)
		lowest = min(lowest, level)
	}
	return max(lowest, grouplog.MinPeerLevel)
}

// Upgraded reports whether the cluster has no node below a feature level, and cannot be rolled back to one.
func (e *Env) Upgraded(level grouplog.Level) bool {
	return e.FinalLevel == nil || grouplog.Level(e.FinalLevel()) >= level
}

// SendNode queues a message from host to host, which belongs to no group. It may be lost.
func (e *Env) SendNode(to id.Node, kind byte, m grouplog.Record) {
	if err := e.Network.Send(to, api.Message{Payload: grouplog.Marshal(m, kind), Urgent: true}); err != nil {
		e.Logger.Debug("message to node not sent", "node", to.String(), "kind", kind, "error", err)
	}
}
