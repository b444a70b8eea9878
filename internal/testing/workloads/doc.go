// Package workloads tests the ready-made structures in real processes under SIGKILL, SIGSTOP and
// partitions. All its tests are long.
//
// A workload says how a node opens a structure and executes one operation on it. Clients run in the
// test's process and call the nodes through procrig, so one monotonic clock times the whole history,
// and a kill loses none of it. To add a workload, list it in TestMain and call run.
package workloads
