//go:build !unix || aix || solaris

package local

import (
	"errors"
	"os"
)

func lock(string, bool) (*os.File, error) {
	return nil, errors.New("named clusters need flock, which this system lacks: use serve, and URLs for NAME")
}
