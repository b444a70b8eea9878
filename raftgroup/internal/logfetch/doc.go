// Package logfetch reads the log from disk on behalf of replicas, so that their steps read only memory.
//
// A step reads through its [Reader], which returns what the log's cache or an earlier fetch holds, and otherwise nothing.
// [Reader.Prepare] then queues a fetch in the node's [Pool]. A task reads one piece of the log and wakes the replica,
// whose next step finds the entries. A piece is released when it has been read to its end, or has not been read for a while.
//
// If a fetch fails or hangs, the step makes that read itself. The replica therefore meets a corrupt entry or a hung disk
// in its step: it stops for a repair, or it falls silent and loses the lead.
package logfetch
