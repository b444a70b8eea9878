// Package integration tests cluster scenarios through the public API. Its nodes run in one process, and in virtual
// time if the test calls simulate. Real time is for tests of ports, files and the process's memory, and for one
// test of each main path: a lone node, three nodes, rejoining, state machines, a backup, shutdown and TLS.
package integration
