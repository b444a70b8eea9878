// Bench measures CopyCat through its public API, alone or beside its peers, over loopback and on real disks.
// Each command explains itself with -h, and results/README.md has the method.
//
//	go run ./bench            # one load on three nodes in one process
//	go run ./bench cluster    # the same with a process for each node
//	go run ./bench failover   # the pause after the leader's process is killed
//	go run ./bench wan        # data centers on an emulated network, or on your own hosts
//	go run ./bench standby    # two sites: the cost of the second, and its promotion
//	go run ./bench compare    # those, beside peers or releases, in alternating rounds
//	go run ./bench report     # tables and plots from the results that compare saved
//	go run ./bench all        # everything that docs/performance.md shows
//	go run ./bench check      # the working tree against the last release
//
// The packages under internal:
//
//   - driver runs CopyCat's nodes.
//   - load and calls generate the load, measure reads the machine, and report writes results, tables and plots.
//   - cli is a system's command line, and remote runs one of its nodes in a process of its own.
//   - scenario starts such processes for cluster, failover and wan. Package wan emulates the network.
//   - hosts reaches real machines through ssh, and agent is what runs there.
//   - compare has the named scenarios, builds the systems, and runs the rounds.
//
// Only driver and standby import CopyCat's API. Each peer has a driver in a module under peers, so that it is measured
// by the same code without entering the library's dependencies. peers/check.sh tests those modules.
//
// Two programs stand alone: bare measures synced copies without consensus, and httpkv the example store over HTTP.
package main
