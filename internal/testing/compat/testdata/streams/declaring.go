//go:build !polling

package main

import "github.com/copycat-replication/copycat"

// From release 0.14 on, a provider declares that its state may be empty.
const polls = false

var allowEmpty = copycat.AllowEmpty
