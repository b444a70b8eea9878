//go:build !unix

package copycatbolt

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
)

func openAs(string, string, fs.FileMode) (*os.File, error) {
	return nil, fmt.Errorf("%w: this system cannot replace a database that is being read", errors.ErrUnsupported)
}

func tryLock(*os.File) error { return errors.ErrUnsupported }

func unlock(*os.File) {}

func duplicate(*os.File) (*os.File, error) { return nil, errors.ErrUnsupported }

func keepOwner(*os.File, fs.FileInfo) {}
