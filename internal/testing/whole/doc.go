// Package whole is the random test of the whole product. It runs real nodes in virtual time, on package virtual.
//
// A seed picks a cluster, some workloads, some features, two ports or one, and some faults (plan_test.go). Every process runs all the
// workloads, while the faults strike and an operator uses the features. Then the test checks (run_test.go):
//
//   - safety: each workload's invariants at every call, and its history with package history or porcupine;
//   - progress: after the faults, every loop on every node completes a call;
//   - health: WaitHealthy returns on every node, and key rotations complete;
//   - cleanup: no session, deleted replica, open file or goroutine remains.
//
// The seed also decides the node IDs and the lost packets, but not the order of goroutines.
//
// Heavy faults hide bugs, because a lost session clears everything. So some seeds only reset connections, some inject
// one fault at a time, and some do only planned maintenance, during which any error or slow call fails the test.
//
// TestPromotion runs the same workloads in two sites, through the loss of one, a promotion and a fail-back.
//
// Two further modes draw what operators do, with few structures and sparse writes. A seed goes on after a violation,
// and reports each broken invariant once, followed by its schedule.
//
//   - TestLiveness (live_test.go) founds clusters beside a client, replaces machines at the instant that wait or /readyz
//     allows it, cuts off the owner of a session, and steps all clocks. Then a minority or the standby site stays down
//     while the other nodes restart. Every call must still work, and the status must name the missing nodes.
//   - TestTwoSites (sites_test.go) cuts the link, and loses, restarts and promotes either site in any order. It keeps a
//     model of each site's history (sites_model_test.go). When the sites meet, the last promotion must win everything.
//     Name servers fail, addresses move and links come late (sites_fork_test.go), and still only one site may take writes.
//
// The flags whole.liveness and whole.sites set their numbers of seeds, and whole.seed the first one.
//
// TestPromotionAfterFirstCopies (sites_first_copy_test.go) fills maps that the standby lacks, copies them over a slow link,
// and promotes amid the copy or right after wait on one node. The flag whole.copies sets its number of seeds.
//
// TestMachines (machines_test.go) drains, replaces, adds and retires the machines of two sites, and destroys a node or
// the primary site after each command. The flag whole.machines sets its number of seeds.
//
// TestArchive (archive_mode_test.go) steps the clocks of an archived cluster, and empties, swaps, slows or shares its store.
//
// TestBulk (bulk_test.go) has pods in every site, some values over 1 MiB, and a state whose snapshots the other sites
// skip. Its flag is whole.bulk.
//
// TestRegions (regions_test.go) has five or six data centers, lists of them for the voters, and regions that are cut off.
// No move of a vote may cost spread, and the voters must end as listed and stay so. Its flag is whole.regions.
//
// TestDistantReads (reads_test.go) checks gets that overlap, or that a pod sends through the voter beside it. Its flag is whole.reads.
//
// TestFleets (fleet_test.go) has so many pods that its groups quiesce early, and further pods that join and leave together.
// Its flag is whole.fleets.
//
// TestScaleIn (scalein_test.go) stops several voting nodes for good, also beside a partition. So does a fifth of TestSeeds'
// seeds with faults. Its flag is whole.scaleins.
//
// TestStops (stops_test.go) draws staggered stops, reboots and scratch directories, all by Shutdown. Its flag is whole.stops.
//
// TestAbsences (absence_test.go) lets nodes return after their removal, with parked replicas. Its flag is whole.absences.
//
// TestStubProviders and TestLaggingReaders (channels_modes_test.go) check that channels lose no state and skip no change.
// whole.channels sets their seeds.
//
// TestUndo (undo_test.go) undoes writes beside programs and backups, and then destroys a node. whole.undos sets its seeds.
//
// To add a feature, add a workload to the table in plan_test.go, or an operation to that in operator_test.go. Every
// choice is derived from the seed and its name, so the other choices of a seed stay as they are.
package whole
