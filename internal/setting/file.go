package setting

import (
	"bytes"
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
)

const maxFile = 1 << 20

// ReadFile reads a small text file and drops byte order marks. Its error omits the path, where a
// user may have put the secret itself.
func ReadFile(path string) (content []byte, err error) {
	f, err := os.Open(ExpandHome(path))
	if err == nil {
		content, err = io.ReadAll(io.LimitReader(f, maxFile+1))
		err = errors.Join(err, f.Close())
	}
	if withPath, ok := errors.AsType[*fs.PathError](err); ok {
		err = withPath.Err
	}
	switch {
	case err != nil:
		return nil, err
	case len(content) > maxFile:
		return nil, errors.New("the file is larger than 1 MiB")
	case bytes.HasPrefix(content, []byte("\xff\xfe")), bytes.HasPrefix(content, []byte("\xfe\xff")):
		return nil, errors.New("the file is UTF-16; save it as UTF-8")
	}
	return bytes.ReplaceAll(content, []byte("\ufeff"), nil), nil // concatenated files have several
}

// ExpandHome resolves "~/", which no shell does in -flag=~/file or in an environment file.
func ExpandHome(path string) string {
	rest, found := strings.CutPrefix(path, "~/")
	if home, err := os.UserHomeDir(); found && err == nil {
		return filepath.Join(home, rest)
	}
	return path
}
