// Package agent is the part of a system's program that serves "bench wan -host" on a real host.
//
// The harness starts it through ssh, in a temporary directory, with [remote.Variable] set to [Role]. It sends
// an [Order] on each line of the standard input, and reads a [Message] from each line of the output. The agent
// measures the host and its links, and runs one node at a time as a child, whose input and output it relays.
// So the harness can kill or restart a node, and still has someone on the host who cleans up.
//
// Both ends send a heartbeat every second. The agent kills its node and ends when its input ends, when it gets a
// signal, when the harness falls silent, or when the disk is nearly full. The shell that started it then removes the directory.
package agent
