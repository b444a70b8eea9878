package node

import "context"

// awaitMachines is the last wait of Shutdown, so that a slow state machine delays neither the votes, nor the locks, nor
// the elections that follow the closed connections. Afterwards the program may close what its state machines use.
func (n *Node) awaitMachines() {
	if !n.wired.Load() || n.farewells.skipped.Load() {
		return
	}
	ctx, cancel := context.WithDeadline(context.Background(), n.exit.deadline.Add(closingTime))
	defer cancel()
	for _, s := range n.host.AwaitMachines(ctx) {
		n.log.Error("Shutdown returns while a state machine still runs", "structure", s.String())
	}
}
