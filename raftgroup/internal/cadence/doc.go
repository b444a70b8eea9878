// Package cadence decides when a tick or a heartbeat is due. Every replica has a [Clock], which outlasts quiescence.
// [Leader] is separate so that an idle follower need not keep it.
//
// Where many groups are awake, their clocks alone would keep the node busy: of each tick of a leader come
// five steps and four messages. So a leader there pauses between its heartbeats, the longer the more
// groups there are, and leaves out the ticks in between. Its followers may be on nodes with few
// groups. So each heartbeat announces the pause behind it, in the field Index, which raft does not
// use there, and each append repeats it in RejectHint. A leader makes no longer pause than it has announced. A
// follower leaves out ticks until the next heartbeat but one is due, since one is left out behind an append
// (heartbeats.go). Most of its election time-out is still ahead of it then.
//
// So the heartbeats of a node's leaders do not grow in number with them, and busy groups have none. Else a node
// with too much to do would get more: a follower that is behind is sent an append with each answer to one.
//
// To raft these are clocks that go slowly, on which only its progress depends.
package cadence
