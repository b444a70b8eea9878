// Package remote makes a system's program one node of a cluster of processes, so that
// nodes can stand behind links of their own, and be killed as a crash kills them.
//
// The harness starts the program with [Variable] set, and sends it a [Request] at a time, as
// a line of JSON on its standard input. Each has an [Answer] on its standard output. A system
// brings a [Join] function; the load and the measuring are the same for all.
package remote
