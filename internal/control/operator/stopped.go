package operator

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path"

	"github.com/copycat-replication/copycat/internal/node/disk/datadir"
	"github.com/copycat-replication/copycat/internal/vfs"
	"github.com/copycat-replication/copycat/wal"
)

// stopped is the directory of a node that does not run, with its lock held, its
// log open, and a file beside it that records what is done here, a line of JSON
// for each thing.
type stopped struct {
	dir    string
	lock   io.Closer
	log    *wal.Log
	record *os.File
}

// openStopped opens a directory: vfs.ErrLocked if a node runs on it. Without a recordFile, nothing can be recorded.
func openStopped(dir, recordFile string) (_ *stopped, err error) {
	fsys, s := vfs.OS{}, &stopped{dir: dir}
	if s.lock, err = lock(dir); err != nil {
		return nil, err
	}
	if s.log, err = wal.Open(wal.Options{FS: fsys, Dir: path.Join(dir, "wal"), NoSweep: true}); err != nil {
		return nil, errors.Join(err, s.close())
	}
	s.log.Start()
	if recordFile == "" {
		return s, nil
	}
	if s.record, err = openRecord(dir, recordFile); err != nil {
		return nil, errors.Join(err, s.close())
	}
	return s, nil
}

// openRecord follows no link out of the directory, whose owner may be less than who runs this.
func openRecord(dir, name string) (*os.File, error) {
	root, err := os.OpenRoot(dir)
	if err != nil {
		return nil, err
	}
	defer root.Close() // the file does not need it
	return root.OpenFile(name, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
}

func lock(dir string) (io.Closer, error) {
	l, err := vfs.OS{}.Lock(path.Join(dir, datadir.LockFile))
	if errors.Is(err, vfs.ErrLocked) {
		return nil, fmt.Errorf("a node runs on %s, stop it first: %w", dir, vfs.ErrLocked) // err names the file too
	}
	if err != nil {
		return nil, fmt.Errorf("%s: %w", dir, err)
	}
	return l, nil
}

// CheckStopped says before anybody is asked to confirm anything whether a node
// runs on a directory (vfs.ErrLocked). Nothing is changed.
func CheckStopped(dir string) error {
	if _, err := os.Stat(path.Join(dir, datadir.LockFile)); errors.Is(err, fs.ErrNotExist) {
		return nil // nobody has it, and it is not made for this
	}
	l, err := lock(dir)
	if err != nil {
		return err
	}
	return l.Close()
}

// tell adds a line to the record, durably; the record's name is once sync is called.
func (s *stopped) tell(what any) error {
	line, err := json.Marshal(what)
	if err == nil {
		_, err = s.record.Write(append(line, '\n'))
	}
	if err == nil {
		err = s.record.Sync()
	}
	return err
}

// markRecovered lets the node start without waiting for the other of two sites.
func (s *stopped) markRecovered() error {
	f, err := openRecord(s.dir, datadir.RecoveredFile)
	if err != nil {
		return err
	}
	return f.Close()
}

// sync makes the record's name durable.
func (s *stopped) sync() error { return vfs.OS{}.SyncDir(s.dir) }

// close lets go of the directory.
func (s *stopped) close() (err error) {
	if s.record != nil {
		err = s.record.Close()
	}
	if s.log != nil {
		err = errors.Join(err, s.log.Close())
	}
	if owned := giveBack(s.dir); owned != nil {
		err = errors.Join(err, fmt.Errorf("some files in %s are root's, give them to the user that the node runs as: %w", s.dir, owned))
	}
	return errors.Join(err, s.lock.Close())
}
