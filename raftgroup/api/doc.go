// Package api is part of CopyCat's engine; applications use [github.com/copycat-replication/copycat] instead.
//
// It declares the types and errors that the engine's packages share, and documents their fields
// and methods. Packages raftgroup and copycat export them as aliases, so programs need not import it.
package api
