// Package lease keeps sessions with a TTL alive, and times their expiry.
//
// The holder's [Keeper] sends keep-alives to the leader, one message for each pair of nodes. The leader
// notes their arrival in a [Table], confirms its leadership with a quorum, and then acknowledges them.
// Nothing is written to the log until a session expires.
//
// The holder counts from when it sent its last acknowledged keep-alive. The leader counts from when that
// arrived, or from when it became leader, and counts longer. Both start later than the holder, because a
// quorum still followed the old leader after the keep-alive was sent. So the holder's [Lease] ends before
// any leader proposes the expiry. Only monotonic clocks are involved.
package lease
