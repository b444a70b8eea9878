//go:build !unix

package userkey

import "os"

// checkPrivate accepts every file. On Windows it inherits the access list of the user's profile.
func checkPrivate(*os.File) error { return nil }

func checkMayCreate(string) error { return nil }
