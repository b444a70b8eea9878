package base

import "github.com/copycat-replication/copycat/structures"

// Budget adds up the parts of a command while a caller collects them, so that an oversized one is refused before
// the rest is copied. It never counts more than the encoded command has.
type Budget struct {
	used  int
	extra int // beyond structures.MaxCommandBytes; see Limit.Budget
}

// Take counts a part, which is an element of a repeated field with so many bytes.
func (b *Budget) Take(what string, size int) error {
	b.used += size + fieldBytes
	return CheckSize(what, b.used, structures.MaxCommandBytes+b.extra)
}

// Return reverses Take.
func (b *Budget) Return(size int) { b.used -= size + fieldBytes }

// fieldBytes is the least that a field's tag and length take.
const fieldBytes = 2
