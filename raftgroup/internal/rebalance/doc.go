// Package rebalance is a leader's membership policy. It detects lost replicas, runs the grace periods,
// asks nodes for new replicas, moves leadership towards the proposers, and carries out balancing moves.
//
// The leader passes a [View] to [Rebalancer.Tick] and carries out the returned actions. The package
// touches neither Raft nor the network. It adds time and memory to package planner, which picks the
// next membership change from the present state alone.
package rebalance
