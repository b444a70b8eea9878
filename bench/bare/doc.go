// Bare measures what this machine allows: it makes the copies that a replicated log
// has to make, and does nothing else. It is a yardstick, and no peer.
//
//	go run ./bench/bare -outstanding 256
//
// Node 0 collects proposals in a buffer, writes that to a TCP connection to each other
// node and to its file, and applies it when it is synced there and on enough others for a
// majority. The others write what they read, sync it, say how far they are, and apply it.
//
// There are no terms, elections, sessions, checksums or snapshots, nothing is allocated for a proposal,
// and no channel carries one. All structures share one order. Nobody tells the other nodes of a
// commit. A file is a ring of blocks that were written before, and nothing could be
// recovered from it. It is written as CopyCat's log is (internal/vfs).
//
// So a system that is near it is bound by the disk, the sockets and the harness. It is
// no proof that nothing can be faster: node 0 sends before it writes, and always waits for its own disk.
package main
