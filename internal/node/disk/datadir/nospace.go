package datadir

import "github.com/copycat-replication/copycat/internal/vfs"

// ErrNoSpace says, beside ErrUnusable, that a write has failed because the disk is full.
var ErrNoSpace = vfs.ErrNoSpace
