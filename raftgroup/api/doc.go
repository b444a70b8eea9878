// Package api declares the types and errors that the engine's packages share, and documents their fields and methods.
// It is part of CopyCat's engine; applications use [github.com/copycat-replication/copycat] instead.
//
// Package copycat exports those that programs need as aliases.
package api
