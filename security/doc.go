// Package security has the types that the layers share to switch the cluster key and TLS on, and to rotate them, while
// a cluster runs.
// It is part of CopyCat's engine; applications use [github.com/copycat-replication/copycat] instead.
//
// It does no I/O. docs/operations/security.md has the procedures.
//
// A [Mode] is what the operator sets. A node derives a [Posture] from it, which has one [Stage] for the key
// and one for TLS, which here means certificates: a key that is sent encrypts by itself. Both ports enforce the
// posture, and gossip publishes it. The credentials that a node sends and accepts depend on its own posture alone,
// so no peer can cause a downgrade.
//
// An [Origin] ties [Credentials] to the [Files] that a running node reads again.
package security

// Design decisions about credentials and encryption:
//
//   - The data directory records which protection came first. accept must not send plain gossip to a cluster that
//     already requires the key, and asking peers would fail after a full stop.
//   - Credential files are polled. That works with swapped symbolic links, as in Kubernetes.
//   - copycat certs -renew keeps the private key. One file can be replaced atomically, and two cannot.
//   - Whole batches are encrypted as they are proposed. That takes one tag per batch, and a repeated batch gets the
//     current key.
//   - Keys are numbered. Programs with different primary keys would otherwise rotate back and forth.
//   - A rotation rewrites the data instead of rewrapping a data key. An old key and an old backup would reveal that
//     data key, and with it all later data.
//   - A node on loopback without a key uses a generated key of its OS user, so that the default setup runs the same
//     code as production. The alternative, asking the kernel who owns a socket, works only on Linux, and fails once the
//     sender has closed the socket.
