// Package liveness tracks other nodes on behalf of all groups of a host. [Watch] replaces the heartbeats
// of quiesced groups with one ping per node, and says which groups to wake. [Pairs] lets the pings
// check all those groups at a constant cost. [Refusals] remembers nodes
// that refuse connections and [Silence] suspects distant nodes that stop sending, so that followers can
// campaign before the election timeout. [Owners] lists the nodes whose sessions expire early.
// [Exits] holds what the nodes that shut down report. [Trackers] names the ways in which replicas combine that evidence.
// The caller sends the pings and wakes the groups.
package liveness

// Design decisions about timeouts:
//
//   - Every late reply to a ping lengthens the election timeouts. If a single late reply were ignored as an outlier, a
//     link that stalls repeatedly would cause an election at each stall.
//   - A node suspects a distant leader only after 500 ms of silence, because one TCP retransmission could otherwise
//     depose the leader.
