// Package relay routes appends to distant learners. [Routes] is the leader's side, and [Queue] the relay's.
//
// An entry crosses the WAN once for each data center, and not for each replica
// there. To the learners of another data center that has a voter (or to all of
// its learners but one), the leader sends appends without their entries, by way
// of that replica: the relay. It has the same entries from an append of its own,
// puts them back, and passes the append on.
//
// What the learner gets is the leader's append, byte for byte: a range of a log
// is the same wherever its last index has the same term. Its answers go to the
// leader directly. To raft a relay is a network that delays, and may lose, what
// goes to the learner: a learner with a gap says so, is sent directly what it
// misses, and goes on without the relay for a while. Voters are never
// relayed to: a commit must not wait for a third node.
//
// Appends without entries take the same way, or they would arrive before those
// with entries, which raft takes for a gap.
package relay
