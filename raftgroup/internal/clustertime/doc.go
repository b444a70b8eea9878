// Package clustertime gives leaders a time of day that one wrong clock cannot move.
//
// A host asks a few peers for their time and carries each answer forward on its own monotonic clock.
// Cluster time is the median of those readings and its own time of day. A jump of the local clock is
// therefore outvoted at once, without a message. Probing starts when a structure first needs it.
//
// A bad time server steps many clocks at once. So each host holds back a forward step of its own clock, in its
// vote and in its answers, until the step has lasted for [Probation]. A step that every running node has made
// counts at once: held back, a correct one would cut short every TTL that began in the meantime.
//
// Log time is cluster time, unless the log is ahead of it. Then a [Holdover] keeps it running. The host warns
// of both: of each step that cluster time follows ([Jumps]), and of a log that is ahead.
package clustertime
