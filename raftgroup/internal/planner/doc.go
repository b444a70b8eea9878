// Package planner decides which replicas of a group should be where.
//
// A [View] is what a group's leader knows: the membership by the log, the nodes by
// gossip, and how its followers do by raft. [View.Decide] is a pure function of it. It
// compares where the replicas are with what the options wish for, and names the next
// step: which nodes to ask for a replica, and at most one change of the lead or of the
// membership. The leader carries that out, and decides anew. Timers are the leader's:
// a View only says that something has been so for long enough.
//
// Where to look, in this order: view.go (the steps by their urgency), lower.go (fewer
// voters), spread.go (which node is best, learners), fate.go (what is said of a member
// that is missing), move.go (moves for balancing), sites.go (the loss of a data center),
// leader.go (which voter should lead), standby.go (the copies in a standby site), list.go (the
// data centers that the options list for the voters), newdisk.go (the copies on a replaced disk),
// rescue.go (the votes of nodes that shut down), heirs.go (which nodes get those votes).
package planner

// Design decisions about placing votes:
//
//   - Shutdown moves only the votes that a quorum needs. Moving all replicas, as Leave does, would copy data on every
//     restart.
//   - A data center in WithVoterDataCenters regains its voter once a node there has been up for a minimum time. The
//     alternative, a timer on the leader, would restart with each new leader.
//   - While a standby site is unreachable, all its replicas stay in their groups as learners, because a new leader
//     cannot tell which of them is the most advanced.
