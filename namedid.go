package copycat

import "crypto/sha256"

// NamedID derives a structure's ID from a name, so that programs can agree on a structure without
// passing IDs around. Any string is a name, and names are compared byte by byte. The result is the
// same on every node and in every version of CopyCat. Nothing is created.
func NamedID(name string) *ID {
	sum := sha256.Sum256([]byte("copycat structure name\x00" + name))
	return new(ID(sum[:len(ID{})]))
}
