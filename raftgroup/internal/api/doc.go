// Package api declares the types and errors that the engine's packages share. Package raftgroup
// exports them as aliases, so their exported fields and methods are public API.
package api
