package node

// The stages of a start that need no details. Each is a clause that copycat status and copycat wait show.
const (
	stageReading   = "it is reading its data directory"
	stageJoining   = "it is contacting its peers"
	stageOtherSite = "it waits to learn whether the other data center has taken over (see AwaitOtherSite)"
	stageStarted   = ""
)

func (n *Node) setStage(stage string) { n.stage.Store(&stage) }

// setStageWithoutCluster records whom a node waits for before it can join or found a cluster.
func (n *Node) setStageWithoutCluster(awaited string) {
	n.setStage("it has no cluster yet, and waits for " + awaited)
}

// Stage says what the node's start is doing or waiting for. It is empty once the node has started.
func (n *Node) Stage() string { return *n.stage.Load() }
