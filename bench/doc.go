// Bench measures CopyCat through its public API, alone or beside its peers, over loopback and on real disks.
// Each command explains itself with -h, and results/README.md has the method.
//
//	go run ./bench
//
// Without a command, it runs one load on three nodes in one process. The commands:
//
//   - cluster runs the same load with a process for each node.
//   - failover measures the pause after the leader's process is killed.
//   - takeover measures how soon a program that works on its leader has the next one.
//   - wan runs data centers on an emulated network, or on your own hosts.
//   - standby runs two sites, and measures the cost of the second and its promotion.
//   - fleet runs many NonVoting pods, and measures what each pod and each storage node costs.
//   - compare runs those commands beside peers or releases, in alternating rounds.
//   - report makes tables and plots from the results that compare saved.
//   - all measures everything that docs/performance.md shows.
//   - check compares the working tree with the last release.
//
// The packages under internal:
//
//   - driver runs CopyCat's nodes.
//   - load and calls generate the load, measure reads the machine, and report writes results, tables and plots.
//   - cli is a system's command line, and remote runs one of its nodes in a process of its own.
//   - scenario starts such processes for cluster, failover, takeover and wan. Package wan emulates the network.
//   - hosts reaches real machines through ssh, and agent is what runs there.
//   - compare has the named scenarios, builds the systems, and runs the rounds.
//
// Of these, only driver, standby and fleet import CopyCat's API. Each peer has a driver in a module under peers, so that it is measured
// by the same code without entering the library's dependencies. peers/check.sh tests those modules.
// The driver of hashiraft is there too, because it needs hashicorp/raft.
//
// The program bolt runs copycatbolt, and package boltload has the write that it shares with its peer.
//
// Two programs stand alone: bare measures synced copies without consensus, and httpkv the example store over HTTP.
package main
