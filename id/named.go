package id

import "crypto/sha256"

// NamedStructure derives a structure's ID from a name. See copycat.NamedID.
func NamedStructure(name string) Structure {
	sum := sha256.Sum256([]byte("copycat structure name\x00" + name))
	return Structure(sum[:len(Structure{})])
}
