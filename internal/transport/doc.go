// Package transport carries what nodes say to each other: raft messages of all groups, calls with an answer, and
// streams of bulk data.
//
// It knows nothing of raft, of gossip, or of what the bytes mean.
//
// # What it promises
//
// Messages are sent and forgotten: Send never blocks, and what it accepted
// arrives at most once, ordinary messages of one group in order, urgent ones
// in order among themselves and ahead of the others. Whatever is lost is
// followed by Handler.PeerDown, so that nobody waits for it in vain; raft sends
// anew what matters. Nothing is kept for a node that cannot be reached: a queue
// of old raft messages helps nobody.
//
// A Call either brings the handler's answer, or the handler's error, or an
// error that leaves open what happened. A Fetch brings a stream whole or ends
// with an error, never short.
//
// Every queue, buffer, handler and connection is bounded (see Config), and a
// node to which nothing is sent costs neither goroutine nor connection, unless
// KeepConnected asks for spare ones (spare.go).
//
// # Parts
//
// Each connection has one direction of use, from the node that dialed, and one
// purpose: messages, urgent messages, bulk messages, calls, or a single fetch. A node dials when
// it has something to send, with growing, random pauses after failures (backoff),
// and closes after Config.IdleTimeout (liveness), with a goodbye, so that the other
// side can tell rest from death. While a connection is in use it is probed by
// pings, which find a peer that fell silent within Config.StallTimeout, and measure
// the round-trip time for Transport.RTT. One for messages stays, however slow, as long
// as bytes arrive (receipts).
//
// Messages to a peer travel on two connections, each with a queue of its own
// (outbox): the urgent ones wait neither for the bulk that the kernel has taken nor
// for what a lossy line sends again. What waits (sendQueue) is packed into one write
// (packer), up to about Config.PieceBytes. Whoever sends writes itself, if there is
// little to write, nobody else writes, and the socket takes it at once; what is
// left, or comes meanwhile, is left to the one goroutine per connection that may
// wait for the socket (sender). Both write as soon as there is something, and what
// arrives during the write makes the next frame; so frames grow with the load, and
// no timer delays anything. Queue and Flush let one who sends much at a time say so.
// A larger message goes in pieces, one large message at a time, between which other
// groups' messages pass; its own group's wait behind it. A group that sends much to a distant peer moves
// to a third connection, so that the others do not wait behind what the kernel has taken of it (bulk.go).
//
// A large part of a message is written from where it is (write.go), and arrives in a buffer that can be reused (largeframe.go).
//
// A distant connection that TCP's congestion window holds up changes its congestion control (congestion.go).
//
// # Broken links
//
// When a ping takes half of Config.PingInterval plus two round trips, or a dial fails or takes twice that, the
// transport races direct handshakes against some through Config.Relays (search.go). If only a relay leads to the
// peer, all connections to it are dialed through that relay (relay.go), and those on the old route break. The
// connections that won the race replace them, without another handshake (blank.go). If a certificate or
// key is rejected through every relay too, rejections start no search for 60 ping intervals, or until
// a sign of a repair (rejection.go).
//
// Each node decides for the connections that it dials (route.go). It returns to the direct link when that has
// worked for 5 ping intervals, and for up to 60 if it keeps failing. Nothing above the transport knows the route.
//
// A link may also lose only large packets. When a connection stalls (stalls.go), large probes choose among the
// direct link, small TCP segments and a relay. If none passes while heartbeats do, messages to the peer are
// refused, so that it counts as down (blackhole.go). Transport.Degraded lists such links, and those
// that are slow or lossy (loss.go).
//
// An overloaded node looks like a broken link, and the handshakes of searches and probes add to its load. So a peer
// that answers late gets fewer and smaller searches (tasks.go), and a node bounds those that it runs at a time
// (taskqueue.go). A peer that answers in time again gets full searches at once.
//
// TCP retransmits ever more rarely during an outage. So while a peer is silent, four fresh connects per
// ping interval look for the end of it, and then the silent connections are replaced (revive.go).
//
// # Nodes that only dial out
//
// Such a node has no address, and keeps a control connection to each voting node (control.go, controlclient.go). A
// voting node that needs a connection sends a ticket there. The node dials, returns the ticket, and the two ends swap
// roles (reverse.go). Two nodes that do not vote connect through a voting one, if either only dials out. All these
// connections are pinged while they are idle, so that no router forgets them.
//
// # One process per node
//
// A transport is bound to one process of each peer (process.go). When another process
// comes with the same NodeID, the transport probes the address where it last dialed the
// bound one, and the one that Config.Resolve gives. If another process answers there, the
// newcomer is refused with ErrDuplicateNode, whatever its incarnation. Otherwise it replaces
// the bound one, whose connections are closed. If its incarnation is not greater, it is
// told what to exceed, and raises its own first (incarnation.go). Both sides keep recent
// refusals for Transport.Conflicts.
//
// # Encryption
//
// A dialer uses the TLS of Config.TLS, or else, if it sends a key, TLS that verifies neither side. The proofs of the
// key cover the session. No dialer sends such a proof in clear text (encrypt.go). With either
// kind of TLS, the records of one write share a system call, and Flush still writes without waiting (tlsconn.go).
//
// # Changing credentials
//
// The listener tells TLS from a plain handshake by the first byte, and the two kinds of TLS apart by ALPN. The
// hello says whether there is a key. A dialer uses what its own posture says, also through a relay, and never
// retries with fewer credentials. The key's TLS counts as no certificate. Each connection keeps the key and the
// certificates that authenticated it, so that ReplaceCredentials can close it when they are revoked (credentials.go).
// TLS sessions are never resumed.
//
// # A single port
//
// A node's gossip may share the listener, and its program may supply the listener and the dialer (singleport.go).
// Gossip's connections are told apart before TLS and the handshake, and never reach either.
//
// # Wire format, version 1.6
//
// Numbers are little-endian, uvarint is that of encoding/binary, CRC is
// CRC-32C. A connection, after TLS if there is TLS, begins with records
// (record.go): magic "CPYC", major, minor, kind, zero, length (2), body, CRC.
//
//	dialer   hello      cluster 16, node 16, wanted node 16, incarnation 8,
//	                    purpose 1, has a key 1, idle milliseconds 4, nonce 32,
//	                    instance 8, hash of its address 8, incarnation
//	                    to exceed 8, instance that it probes for 8
//	listener challenge  nonce 32                                (with a key)
//	dialer   proof      HMAC-SHA256 of what was said so far     (with a key)
//	listener welcome    cluster 16, node 16, incarnation 8, HMAC 32 or zeros,
//	                    instance 8
//	listener refuse     code 1, cluster 16, node 16             (instead)
//	                    incarnation to exceed 8, flags 8 (1: a duplicate)
//
// The dialer proves itself first, so that a stranger gets nothing to guess the
// key from. The proofs cover both nonces, both identities, the role, and with
// TLS the session. A newer major version is refused from the first six bytes. A version below 1.5 is
// refused in both directions, and its hello is answered with the six bytes "CPYC", 2, 0.
//
// Each release has a minor version of its own, even if it changes no record. A listener with a key accepts TLS with the
// ALPN protocol "copycat-key", unless it requires certificates.
//
// An operator's connection (operator.go) has purpose 5. Its bytes after the welcome belong to Config.Operator.
// On a relay's connection, purpose 6, the destination's ID follows the welcome, and then the bytes of a whole
// connection to it.
//
// A fetch whose request is the probe of blackhole.go is answered with the same bytes, without the handler.
//
// Purpose 7 is for calls, like 2. Only a node that sends plain traffic otherwise uses it (secured.go).
//
// A ping with the number 0 says that a connection for messages is a spare.
//
// Purpose 8 is for messages, like 1.
//
// Purpose 9 is a control connection. Both ends send pings, and frames of type 14, whose bodies are opaque. The listener
// asks for a connection with type 15: a ticket of 16 bytes, and a purpose. The dialer then connects with purpose 10, and
// sends the ticket as the first frame, of type 15. From there on the ends act as if the listener had dialed for that
// purpose, and purpose 6 stands for the bytes of a whole connection. If the dial fails, the ticket returns on the control
// connection. Only a node that advertises it in gossip gets these purposes, because version 1.5 refuses them.
//
// The first frame on a connection for a fetch may have type 13. Its body is
// one byte, the purpose 1, 2, 4 or 9. The connection then goes on as if it had been dialed for that purpose.
//
// On the others come frames (frame.go): length of the body 4, version 1, type 1, flags
// 1, zero 1, CRC of those eight bytes and the body 4, body. Flag 1 says that the
// body is an s2 block, of 1 MiB at most once unpacked. Any fault in a frame closes
// the connection. The bodies are described in message.go, call.go and fetch.go.
//
// # What was decided against
//
// gRPC and drpc cost up to twelve times the CPU of plain frames with a flush
// when the queue is empty. A connection for each group costs goroutines and
// buffers by the thousand. One connection used in both directions saves a
// handshake, but needs a rule for two that are made at once. Urgent
// messages ahead of the others on one connection, with TCP_NOTSENT_LOWAT to
// keep what the kernel holds small: measured on loopback under full load, an
// urgent message took 0.7 to 1.8 ms in the median, and 15 µs on a connection of
// its own; a lost packet of bulk would hold it up as well. Keeping the
// queue across a broken connection hides losses from raft's flow control,
// which then waits for acknowledgements that never come.
package transport

// Design decisions about connections:
//
//   - A spare connection is no link until a message takes it. Ordinary connections that are kept alive start a search
//     for a relay when their link fails. The relay may be the leader, and its loss then pauses writes for 3 s. Their
//     pings would also measure every stall, and lengthen the next election.
//   - No standing connections through a relay. They bypass a cut link in 0.6 s. But idle ones fill a tie-breaker's
//     tunnels, dead ones get used, and two sound sites come to depend on a third. Each brief stall would also take the
//     detour, and break pending calls.
//   - Only an overdue ping starts a search for a relay. The engine suspects a silent node sooner, and a search from
//     then on would shorten the pause after a cut by up to 0.6 s. But stalls of 1.6 to 2.2 s, which a node often sits
//     out, would then always take the detour.
//   - The sender orders a move between connections. If the receiver waited for the old connection instead, it would
//     hold up every group on the new one.
//   - BBR waits for a second slow burst. A host that keeps its windows is faster with CUBIC, and only the second burst
//     tells the two kinds of host apart.
//   - No compression across messages. One zstd stream would shrink small puts, but it costs much more CPU time, and
//     leaks one structure's contents through the lengths of another's.
//   - Nodes that have only a cluster key use TLS that checks no certificates. Go's TLS has no external pre-shared keys,
//     and a certificate derived from the key would let anyone who connects test guesses of the key.
//   - A node that only dials out makes a new connection for each purpose, on request. With yamux, one multiplexed
//     connection held a link of 50 Mbit/s and 80 ms to 13 Mbit/s, or delayed small messages by 650 ms.
