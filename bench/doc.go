// Bench measures CopyCat, alone or beside its peers: a number of nodes in one
// process, over loopback, on real disks, through the public API alone.
//
//	go run ./bench -h
//	go run ./bench -outstanding 4096 -seconds 20 -runs 5 -json results.jsonl
//
// Beside its peers, in rounds, in named scenarios (internal/compare), with
// tables and plots for bench/results/tables.md (report, and the module in plot):
//
//	go run ./bench compare -h
//	go run ./bench report -h
//
// With a process for each node, as in the headline table:
//
//	go run ./bench compare -scenario headline
//	go run ./bench cluster -blocking -outstanding 4096 -profiles profiles
//
// With a process for each node, of which the leader's is killed:
//
//	go run ./bench failover -h
//	go run ./bench failover -system etcd -ops 100 -outstanding 3000
//
// Across data centers, with one process for each node, on an emulated network
// (internal/wan); as root, if the kernel's own TCP is to meet loss and delay:
//
//	go run ./bench wan -h
//	go run ./bench wan -seconds 20 -runs 5 -json wan.jsonl
//
// All of that, once and shortly, to see that it works after a change to it:
//
//	go run ./bench all -quick
//
// internal/driver runs CopyCat's nodes, and internal/scenario holds cluster, failover, wan and all.
// The load generator (internal/load), the readings of the machine
// (internal/measure), the form of the results (internal/report), a node in a process of its own
// (internal/remote) and the command line (internal/cli) know nothing of CopyCat: other systems are
// measured by the same code, each from a module of its own (peers), so that none
// of them enters this library's dependencies. The main module's tests do not see
// those: peers/check.sh runs theirs. The program in bare shows what the machine allows
// without consensus.
package main
