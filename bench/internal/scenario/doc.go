// Package scenario implements the commands "bench failover" and "bench wan", which run any system
// with one process per node, and "bench all", which regenerates every published table.
package scenario
