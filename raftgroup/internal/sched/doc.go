// Package sched decides what runs when on a host. [Queue] orders the groups that have work, and [TickSet]
// lists those that receive ticks. [Jobs] runs what must not run in a step because it waits for a disk or a
// peer. The package knows nothing about Raft.
package sched
