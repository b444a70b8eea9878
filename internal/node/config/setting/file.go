package setting

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/copycat-replication/copycat/internal/fault"
	"github.com/copycat-replication/copycat/internal/text/usertext"
)

const maxFile = 1 << 20

// errSwitchForPath refuses a word such as "false" that names no file. Such a word must not turn security off.
var errSwitchForPath = fault.Also(errors.New("expected a path, not a word that switches something on or off; to do without the file, omit the setting"), fs.ErrNotExist)

// CheckPath refuses a word such as "false", unless a file has that name.
func CheckPath(path string) error {
	if !usertext.IsSwitch(path) {
		return nil
	}
	if _, err := os.Stat(path); errors.Is(err, fs.ErrNotExist) {
		return errSwitchForPath
	}
	return nil
}

// ReadFile reads every file that people edit: see usertext.Decode. Its error omits the path, where a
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
	case errors.Is(err, fs.ErrNotExist) && usertext.LiteralPath(path) != "":
		return nil, fmt.Errorf("%w; the path contains %s", err, usertext.LiteralPath(path))
	case errors.Is(err, fs.ErrNotExist) && usertext.IsSwitch(path):
		return nil, errSwitchForPath
	case err != nil:
		return nil, err
	case len(content) > maxFile:
		return nil, errors.New("the file is larger than 1 MiB")
	}
	text, err := usertext.Decode(content)
	return []byte(text), err
}

// ExpandHome resolves "~/", which no shell does in -flag=~/file or in an environment file.
func ExpandHome(path string) string {
	rest, found := strings.CutPrefix(path, "~/")
	if home, err := os.UserHomeDir(); found && err == nil {
		return filepath.Join(home, rest)
	}
	return path
}

// Directory returns the directory that the location of an archive names. It reports false for a URL other than
// file:///PATH, and for a mistyped one such as s3:/bucket.
func Directory(location string) (path string, ok bool) {
	scheme, path, isURL := strings.Cut(location, "://")
	switch {
	case !isURL && !strings.HasPrefix(strings.ToLower(location), "s3:"):
		return ExpandHome(location), true
	case scheme == "file" && strings.HasPrefix(path, "/"):
		return path, true
	}
	return "", false
}
