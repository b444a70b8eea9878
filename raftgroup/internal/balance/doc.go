// Package balance decides which leaders and voters move to even out the nodes of a data center.
//
// [Plan] is a pure function. Each node calls it for the groups that it leads, with no coordinator.
//
// # Why it converges
//
// A move goes from a node to one with clearly less load per capacity, so it lowers the sum of
// count²/capacity. A leader's move may take its voter along, but a follower's move never changes the
// leader counts. The leaders therefore settle first, and the voters after them.
//
// Other nodes decide at the same time from the same counts, and would all pick the emptiest node. So a
// node that leads 1/k of the groups counts each of its moves k times. If a gap is smaller than k
// moves, the node acts with probability gap/k.
package balance
