// Package security has the types that the layers share to switch the cluster key and TLS on, and to rotate them, while
// a cluster runs.
// It is part of CopyCat's engine; applications use [github.com/copycat-replication/copycat] instead.
//
// It does no I/O. docs/operations/security.md has the procedures.
//
// A [Mode] is what the operator sets. A node derives a [Posture] from it, which has one [Stage] for the key
// and one for TLS. Both ports enforce the posture, and gossip publishes it. Nothing is negotiated: what a
// node sends and accepts depends on its own posture alone, so no peer can cause a downgrade.
//
// An [Origin] ties [Credentials] to the [Files] that a running node reads again.
package security
