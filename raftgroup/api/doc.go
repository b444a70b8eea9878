// Package api declares the types and errors that the engine's packages share, and documents their fields and methods.
// It is part of CopyCat's engine; applications use [github.com/copycat-replication/copycat] instead.
// Its API may change in any release.
//
// The exception is what package copycat exports as aliases, whose fields and methods stay.
package api
