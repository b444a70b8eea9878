package node

import (
	"context"
	"time"

	"github.com/copycat-replication/copycat/internal/sys/pace"
)

// A start that waits for other nodes logs a warning after startPatience, and again after each startReminder.
const (
	startPatience = 10 * time.Second
	startReminder = time.Minute
)

// The stages of a start that need no details. Each is a clause that copycat status and copycat wait show.
const (
	stageReading   = "it is reading its data directory"
	stageJoining   = "it is contacting its peers"
	stageOtherSite = "it waits to learn whether the other data center has taken over; if that is down and was not promoted, run copycat resume"
	stageStarted   = ""
)

func (n *Node) setStage(stage string) { n.stage.Store(&stage) }

// setStageWithoutCluster records whom a node waits for before it can join or found a cluster.
func (n *Node) setStageWithoutCluster(awaited string) {
	n.setStage("it has no cluster yet, and waits for " + awaited)
}

// Stage says what the node's start is doing or waiting for. It is empty once the node has started.
func (n *Node) Stage() string { return *n.stage.Load() }

// warnWhileWaiting logs the stage of a long wait, until stop is called. Some waits have no limit, and the program
// is blocked in NewCopyCat meanwhile, so it cannot ask.
func (n *Node) warnWhileWaiting() (stop func()) {
	ctx, stop := context.WithCancel(n.ctx)
	n.running.Go(func() {
		for pause := startPatience; pace.Sleep(ctx, pause) == nil; pause = startReminder {
			n.log.Warn("the node has not started yet", "because", n.Stage())
		}
	})
	return stop
}
