package nodestatus

import (
	"context"
	"fmt"
	"net"
	"os"
	"path/filepath"
)

// shortPath returns a path of a directory's socket that fits into a socket's name, by way of a descriptor of the
// directory in /proc. It is valid until the file is closed. The file is nil on a system that has no such paths.
func shortPath(dir string) (string, *os.File) {
	f, err := os.Open(dir)
	if err != nil {
		return "", nil
	}
	pid, _ := os.Readlink("/proc/self") // unlike "self", it means the same to other processes
	short := fmt.Sprintf("/proc/%s/fd/%d", pid, f.Fd())
	if _, err := os.Stat(short); err != nil {
		_ = f.Close()
		return "", nil
	}
	return filepath.Join(short, socketName), f
}

// dialSocket connects to the socket in a directory, however long its path is.
func dialSocket(ctx context.Context, dir string) (net.Conn, error) {
	path := filepath.Join(dir, socketName)
	if len(path) > maxSocketPath {
		short, opened := shortPath(dir)
		if opened != nil {
			defer func() { _ = opened.Close() }()
			path = short
		} else if rel := relative(path); len(rel) < len(path) {
			path = rel
		}
	}
	return new(net.Dialer).DialContext(ctx, "unix", path)
}

// relative returns a path as seen from the working directory, or else path itself.
func relative(path string) string {
	abs, _ := filepath.Abs(path) // after an error, Rel fails too
	wd, _ := os.Getwd()
	if rel, err := filepath.Rel(wd, abs); err == nil && wd != "" {
		return rel
	}
	return path
}
