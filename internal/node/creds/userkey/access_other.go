//go:build !unix

package userkey

import "os"

// makePrivate accepts every file. On Windows it inherits the access list of the user's profile.
func makePrivate(*os.File) error { return nil }

func checkMayCreate(string) error { return nil }
