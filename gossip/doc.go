// Package gossip tracks which nodes are alive, through memberlist (SWIM), and which of them hold the replicas
// of each data structure, in the directory.
// It is part of CopyCat's engine; applications use [github.com/copycat-replication/copycat] instead.
// Its API may change in any release.
//
// All of it is a hint. Raft's membership is the truth; a stale hint costs a
// retry, a missing one a question to the catalog, and nothing that gossip says
// changes a group or authorizes anyone: every holder of the key, or everyone if
// there is none, can forge it.
//
// # Parts
//
//   - directory.go, list.go, coverage.go, antientropy.go: the directory, a pure
//     data structure that takes the time as an argument.
//   - delegate.go, inbox.go: memberlist's callbacks. They copy, put in and return.
//   - loop.go: the one goroutine that takes in what the callbacks brought, under
//     one lock (tracker.mu) that is never held over a call into memberlist.
//   - remind.go: what the broadcasts missed.
//   - send.go: requests and pages, over streams, each on its own goroutine.
//   - scout.go, contact.go, contacts.go, twoclusters.go: finding a cluster, and finding back to it.
//   - founding.go, poll.go, calls.go, charter.go: founding a cluster together.
//   - probe.go: a scout for a process that is not a node.
//   - move.go: going on at another address, after a restart or without one.
//   - duplicate.go, supersede.go, conflicts.go: two processes with one ID, and what is reported of conflicts.
//   - udp.go: finding members whose packets are lost, and gossiping with them over TCP.
//   - lookup.go: asking at once about a node that is in use but not known.
//   - keys.go: encryption, which can be optional, and its keys.
//   - sockets.go: UDP and TCP for memberlist.
//   - routes.go, names.go, seeds.go, packets.go: nodes with a single port, which may be known only by name.
//   - pods.go, forward.go, fleet.go: NonVoting nodes, which keep no connections to each other.
//   - dialout.go, feed.go, sources.go: NonVoting nodes that only dial out, and stay outside memberlist.
//   - verdicts.go: deaths that are checked before they are believed.
//
// # Membership
//
// A node's memberlist name is the text of its NodeID. Its metadata, at most 512
// bytes, holds a version byte and the protobuf message Identity: cluster, process
// incarnation, transport port, host, data center, rack, capacity, version, security posture.
//
// A node is looking, a member, or has left. While it looks it refuses everyone's
// nodes and everyone refuses it: two nodes that look are no cluster for each
// other, and nobody carries the nodes of one cluster into another. To join, it
// sends a scout (scout.go) to each given address, which says what cluster the
// node there is in; then it adopts that cluster and joins through that node.
// Members let only nodes of their own ClusterID in, checked in every alive
// message; messages about the directory carry the ClusterID, too.
//
// memberlist forgets a dead node within a minute and never looks for it again.
// So a node remembers the addresses of its peers (Config.Remember makes them
// durable), and a slow loop with jitter contacts those that were lost, for a week;
// a partition of any length up to that heals by itself. Their host names are
// remembered, too: all nodes may restart at once, at other addresses.
//
// Restarts: a new process has a greater incarnation (from the data directory) in
// its metadata. At the same address it refutes what the others say of its former
// life. At a new address memberlist refuses it until its former life is dead, plus
// DeadNodeReclaimTime (LAN 1 s, WAN 2 s), which takes a minute and more. So the new
// process says in the name of its former life that this has left (move.go), checks that
// the members agree, and is known within seconds. An address whose node has a new NodeID is simply another node.
//
// Copies: before it says so, the process looks who is at that address, and asks members
// whether they reach another process of it (duplicate.go). If one answers at an address that
// this data directory had before, and a member still admits it, this process is the copy and
// withdraws permanently. Otherwise it waits while the members hold the other one, and takes over
// when that is gone. It then publishes its list in an epoch beyond the other one's (supersede.go).
//
// A process whose host name leads to another address while it runs moves there within a
// minute or so. memberlist cannot change the address of a node; so a new one takes over
// on the same sockets, as if the process had started again. The directory stays.
//
// # Nodes that only dial out
//
// Nobody can probe such a node, so it is no member of memberlist. It publishes itself on a control connection to each
// voting node, and hears of all nodes and replicas there. The voting nodes list it to the other nodes. It is alive while
// one of those lists has it. A list counts for five more seconds after its connection has closed.
//
// # Founding
//
// Nodes with Founding.Expect poll their peers (poll.go), and join as soon as one is in a cluster. They found one only
// if every peer answers that it has none, and exactly the expected number of them vote. A majority would not do: three
// wiped nodes of five would found a second cluster while the two members are down.
//
// A cluster may also live on in members that the peer list does not name. So each voter first listens, for longer
// than members take to miss it, and a member that misses several nodes calls them often (calls.go). A call from a member that
// lists the node as a peer leads to a join. A call to a merely remembered address only blocks the founding.
// So does a NonVoting member that leads to no voting one (entrance.go): it may be all that is left of its cluster.
//
// The voter with the lowest ID then proposes a charter (charter.go): the cluster's ID and the first voters of its
// catalog. Each voter stores it durably, and the cluster is founded once all of them hold it. If the founder is
// replaced meanwhile, the others finish its charter, so it does not matter whether it had founded the cluster.
//
// # The directory
//
// Every node owns the list of its own replicas and numbers its changes 1, 2, 3, …
// within an epoch: (process incarnation, generation). Others keep, per node, the
// newest epoch they have heard of: per group the newest change, and which
// sequences they have (a prefix, and up to 64 spans beyond it, since packets
// overtake each other). A removal is a change; its mark stays as long as the epoch.
// When more marks than live replicas have piled up (and more than 1,024), the owner
// starts a new generation with a fresh list. So a list at most doubles, and nobody
// has to agree on when a mark may go.
//
// News travel in four ways:
//
//   - Deltas: up to 16 changes of a publish are broadcast in packets of at most
//     1,024 bytes; who hears something new passes it on. Of more changes only the
//     new head is broadcast, and everyone fetches them.
//   - Reminders (remind.go): a broadcast misses someone now and then. So every
//     second a node tells three others, in a packet, how far it has the lists that
//     changed in the last minute. While nothing changes there are none.
//   - Vectors: every push/pull carries how far each known list reaches (about 27
//     bytes per node, nothing per replica).
//   - Pages: who is behind asks the owner, or whoever told, for what it lacks
//     beyond its prefix, and gets pages of at most 128 KiB, 512 KiB per request, by
//     ascending sequence, so that it can go on from where it stopped. A holder
//     serves its own prefix only; hence whoever has all sequences has what the
//     owner has, whatever came from whom in whatever order. A NonVoting node asks
//     a voting one first for the list of another NonVoting node.
//
// What is dropped, and when (keep: LAN 10 minutes, WAN 30):
//
//   - the list of a node that has been dead or left for keep, together with the
//     node; updates about nodes that are not members are ignored, or else lists
//     of the dead would wander from node to node;
//   - the list of an older epoch when the newer one is complete, or after keep.
//     Until then it answers for what the newer one lacks;
//   - the list of an older incarnation, keep after its node restarted, if the new
//     process never published.
//
// At most 4,096 nodes and 262,144 entries per node are held.
//
// Measured with 20 nodes, 10,000 structures and 3 replicas each, LAN profile, in
// virtual time, every byte that a node sends counted, headers included
// (TestTown): 4.7 MB of memory per node; nothing changes: 1 kB/s per node; ten
// changes a second: 9 kB/s; one replica moves: known everywhere within 1 s; 1,500
// replicas move at once: 1 s, 55 KB sent per node; from nothing: 2 s, 0.9 MB sent
// per node; after a partition of 12 minutes: 10 s. With the WAN profile a change
// takes 1.6 s on average, and 3.5 s at worst of 500.
//
// # Wire format
//
// A message is a version byte (1), a kind byte, and the protobuf message of that
// kind in package gossippb: Hello (push/pull state, and in part as a reminder or farewell, in a
// packet), Delta (packet), Want and Page (stream), Members (packet or stream). A control connection carries the same
// messages. An echo and its reply (packets) hold
// the ClusterID, the sender's NodeID and padding instead. Unknown kinds and unknown fields
// are skipped: that is a minor version. Another version byte is ErrVersion: such a
// node is not let in. Whatever is larger than 256 KiB is not decoded, and Members beyond 1 MiB.
//
// # Rejected
//
//   - The replicas in memberlist's metadata: 512 bytes hold 32 IDs.
//   - The replicas as push/pull state: memberlist sends it whole, in both
//     directions, to a random node every 30 s, and stops at 20 MB.
//   - Removals that expire by time: a node that was away for longer revives them.
//   - memberlist's label as the cluster's fence: who looks for a cluster does not
//     know it yet. The label only says "copycat", and keeps other programs out.
//   - memberlist.NetTransport: see sockets.go.
//   - Copying memberlist.Members from time to time instead of taking events: it
//     returns pointers to nodes that memberlist goes on writing to.
package gossip

// Design decisions about members and addresses:
//
//   - Only the nodes that dial out stay outside memberlist. Pods that can be dialed would otherwise lose each other
//     without storage nodes. They hear of the others in gossip packets, so they need no further connection.
//   - A node whose name does not resolve is dialed at its last address, so that the cluster survives a DNS outage.
