package archive

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/copycat-replication/copycat/internal/vfs"
)

const (
	// dirPage is large because each page reads its directories whole.
	dirPage = 100_000
	// dirStaging holds objects until they are complete. No listing shows it.
	dirStaging = ".staging"
	// abandonedAfter is the age at which a staged file is taken for the remains of a crash.
	abandonedAfter = time.Hour
)

// Dir returns a store that keeps each object in a file below the directory, which the first object creates.
// The file system must support hard links, as local ones and NFS do. Files are readable by their owner only.
// So all machines that share the directory must use one UID.
//
// A node remembers that the directory has had an archive. If that is gone, as under the mount point of a share that is
// not mounted, [Run] writes nothing and warns, until the archive is back or [End] is called.
// A call returns soon after its context ends, even if the mount hangs.
func Dir(path string) Store { return &interruptible{store: dirStore(filepath.Clean(path))} }

type dirStore string

// String returns the directory's path.
func (d dirStore) String() string { return string(d) }

// localStore is a Store in a directory.
type localStore interface{ absolutePath() string }

var _ localStore = dirStore("")

func (d dirStore) absolutePath() string {
	if path, err := filepath.Abs(string(d)); err == nil {
		return path
	}
	return string(d)
}

func (d dirStore) file(ctx context.Context, name string) (string, error) {
	local, err := filepath.Localize(name)
	if err != nil || strings.HasPrefix(name, ".") {
		return "", fmt.Errorf("object name %q: %w", name, fs.ErrInvalid)
	}
	return filepath.Join(string(d), local), ctx.Err()
}

// Create links a complete, synced file under the name. Unlike a rename, a link fails if the name is taken.
func (d dirStore) Create(ctx context.Context, name string, data []byte) error {
	file, err := d.file(ctx, name)
	if err != nil {
		return err
	}
	staged, err := d.stage(data)
	defer func() { _ = os.Remove(staged) }() // a later call removes what is left
	if err != nil {
		return err
	}
	err = os.Link(staged, file)
	// A concurrent Delete can remove the new directory again while it is still empty.
	for attempt := 0; errors.Is(err, fs.ErrNotExist) && attempt < 10; attempt++ {
		if err = vfs.MkdirAllSync(vfs.OS{}, filepath.Dir(file)); err == nil {
			err = os.Link(staged, file)
		}
	}
	if err != nil {
		return err
	}
	return vfs.OS{}.SyncDir(filepath.Dir(file))
}

// stage writes data to a new file in the staging directory, and removes the files that crashes have left there.
func (d dirStore) stage(data []byte) (string, error) {
	dir := filepath.Join(string(d), dirStaging)
	left, err := os.ReadDir(dir)
	if errors.Is(err, fs.ErrNotExist) {
		err = vfs.MkdirAllSync(vfs.OS{}, dir)
	}
	if err != nil {
		return "", err
	}
	for _, entry := range left {
		if info, err := entry.Info(); err == nil && time.Since(info.ModTime()) > abandonedAfter {
			_ = os.Remove(filepath.Join(dir, entry.Name())) // the next call tries again
		}
	}
	f, err := os.OpenFile(filepath.Join(dir, rand.Text()), os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return "", err
	}
	_, err = f.Write(data)
	return f.Name(), errors.Join(err, f.Sync(), f.Close())
}

func (d dirStore) Read(ctx context.Context, name string) ([]byte, error) {
	file, err := d.file(ctx, name)
	if err != nil {
		return nil, err
	}
	info, err := os.Stat(file)
	if err != nil {
		return nil, err
	}
	if !info.Mode().IsRegular() {
		return nil, fmt.Errorf("%s is not a regular file: %w", file, fs.ErrNotExist)
	}
	if info.Size() > MaxObjectSize {
		return nil, fmt.Errorf("%s: %w", file, ErrObjectTooLarge)
	}
	return os.ReadFile(file)
}

func (d dirStore) List(ctx context.Context, prefix, after string) ([]string, error) {
	return d.list(ctx, "", prefix, after, nil)
}

// list appends the matching names below dir, which is empty or ends with a slash, until the page is full.
func (d dirStore) list(ctx context.Context, dir, prefix, after string, page []string) ([]string, error) {
	if err := ctx.Err(); err != nil {
		return nil, err
	}
	names, err := d.children(dir, func(name string) bool {
		if strings.HasSuffix(name, "/") {
			return (strings.HasPrefix(name, prefix) || strings.HasPrefix(prefix, name)) && (name > after || strings.HasPrefix(after, name))
		}
		return strings.HasPrefix(name, prefix) && name > after
	})
	for _, name := range names {
		if err != nil || len(page) == dirPage {
			break
		}
		if strings.HasSuffix(name, "/") {
			page, err = d.list(ctx, name, prefix, after, page)
		} else {
			page = append(page, name)
		}
	}
	return page, err
}

// children returns the wanted entries of a directory in order. A subdirectory's name ends with a slash, so that it
// sorts like the objects in it.
func (d dirStore) children(dir string, wanted func(name string) bool) (names []string, err error) {
	f, err := os.Open(filepath.Join(string(d), filepath.FromSlash(dir)))
	if err == nil {
		defer func() { _ = f.Close() }() // it was only read
	}
	for err == nil {
		var entries []fs.DirEntry
		entries, err = f.ReadDir(1024)
		for _, entry := range entries {
			name := dir + entry.Name()
			if entry.IsDir() {
				name += "/"
			}
			// The root of a mounted file system has lost+found, which only root can read.
			if !strings.HasPrefix(entry.Name(), ".") && name != "lost+found/" && wanted(name) {
				names = append(names, name)
			}
		}
	}
	if err != io.EOF && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	slices.Sort(names)
	return names, nil
}

// Delete also removes the directories that become empty.
func (d dirStore) Delete(ctx context.Context, name string) error {
	file, err := d.file(ctx, name)
	if err != nil {
		return err
	}
	if err := os.Remove(file); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	for dir := path.Dir(name); dir != "."; dir = path.Dir(dir) {
		if err := os.Remove(filepath.Join(string(d), filepath.FromSlash(dir))); err != nil {
			break
		}
	}
	return nil
}
